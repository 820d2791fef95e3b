"""File descriptors that run short: files still open, connections of others do not."""

import ctypes
import errno
import os
import resource
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyconsul.storage.files import Files
from pyconsul.system import descriptors


@pytest.fixture
def exhausted(tmp_path: Path) -> Iterator[None]:
    """All descriptors up to the soft limit are in use. The folder of the test has been made before."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken = [os.open(os.devnull, os.O_RDONLY)]
    resource.setrlimit(resource.RLIMIT_NOFILE, (taken[0] + 20, hard))
    try:
        with pytest.raises(OSError) as caught:
            while True:
                taken.append(os.open(os.devnull, os.O_RDONLY))
        assert caught.value.errno == errno.EMFILE
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        for each in taken:
            os.close(each)


def test_storage_files_still_open_when_descriptors_are_exhausted(exhausted: None, tmp_path: Path) -> None:
    files = Files()
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    handle = files.create(tmp_path / "new")
    files.write(handle, b"text", 0)
    files.sync_dir(tmp_path)
    assert files.names(tmp_path) == ["new"]
    files.close(handle)
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == limit


def test_the_last_file_descriptors_are_reserved_for_the_agent() -> None:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    assert descriptors.is_reserved(limit - 1, from_agent=True)
    assert not descriptors.is_reserved(limit // 2, from_agent=False)
    after_the_first_reserve = limit - min(descriptors.RESERVE_MAX, limit // descriptors.RESERVE_SHARE) - 1
    assert descriptors.is_reserved(after_the_first_reserve, from_agent=False), "agents come before clients"
    assert not descriptors.is_reserved(after_the_first_reserve, from_agent=True)


class OldLibrary:
    """What ``ctypes.CDLL(None)`` is with glibc 2.17."""

    def __init__(self, name: None, *, use_errno: bool) -> None:
        pass


@pytest.mark.parametrize("library", [ctypes.CDLL, OldLibrary])
@pytest.mark.linux
def test_a_file_in_memory_can_be_opened_by_its_path(library: type, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(descriptors, "libc", lambda: library(None, use_errno=True))
    descriptor = descriptors.memory_file("key")
    try:
        os.write(descriptor, b"text")
        assert Path(f"/proc/self/fd/{descriptor}").read_bytes() == b"text"
    finally:
        os.close(descriptor)


@pytest.mark.linux
def test_memory_file_raises_emfile_when_descriptors_are_exhausted(exhausted: None) -> None:
    with pytest.raises(OSError) as caught:
        descriptors.memory_file("key")
    assert caught.value.errno == errno.EMFILE
