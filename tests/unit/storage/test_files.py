"""Reading a file that arrives in pieces, and changing the end of one in place."""

from pathlib import Path

import pytest

from pyconsul.storage.files import Files, Guard, amend_file, read_part


class ShortReads(Files):
    def read(self, handle: int, size: int, offset: int) -> bytes:
        return super().read(handle, min(size, 3), offset)


@pytest.mark.parametrize(("size", "expected"), [(7, b"1234567"), (20, b"123456789")])
def test_short_reads_are_continued_up_to_the_size_or_the_end(tmp_path: Path, size: int, expected: bytes) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"0123456789")
    assert read_part(ShortReads(), path, size, 1) == expected


@pytest.mark.parametrize(("old", "amended"), [(b"id=1", True), (b"ID=1", False), (b"id=10", False), (b"id=", False)])
def test_file_is_overwritten_in_place_only_if_its_length_and_prefix_match(
    tmp_path: Path, old: bytes, amended: bool
) -> None:
    path = tmp_path / "file"
    path.write_bytes(old)
    assert amend_file(Files(), Guard(), path, b"id=2", same=3) is amended
    assert path.read_bytes() == (b"id=2" if amended else old)


def test_in_place_overwrite_of_a_missing_file_creates_nothing(tmp_path: Path) -> None:
    assert amend_file(Files(), Guard(), tmp_path / "file", b"id=2", same=3) is False
    assert list(tmp_path.iterdir()) == []
