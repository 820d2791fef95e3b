"""Files that would keep a disk busy for long if they were written or freed at once."""

from pathlib import Path

import pytest

from pyconsul.storage.files import Files
from pyconsul.storage.large_files import SyncingWriter, free

MIB = 1 << 20


def test_a_large_file_is_written_and_freed_piece_by_piece(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[int] = []
    monkeypatch.setattr(Files, "sync", lambda files, handle: synced.append(files.size(handle)))
    with (tmp_path / "large").open("w+b") as file:
        writer = SyncingWriter(file)
        for _ in range(40):
            writer.write(bytes(MIB // 2))
        assert synced == [size * MIB for size in range(1, 21)]
        synced.clear()
        free(Files(), file.fileno())
    assert synced == [12 * MIB, 4 * MIB]
