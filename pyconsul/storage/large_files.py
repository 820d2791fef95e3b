"""Writes and frees large files incrementally, because they share the disk with the Raft log.

An fsync of the log waits for all of the disk's pending IO, and 100 MB at once would delay it by 0.1 s or more.
"""

from pathlib import Path
from typing import IO

from pyconsul.storage.files import Files

SYNC_BYTES = 1 << 20
FREED_BYTES = 8 << 20


class SyncingWriter:
    """Writes to a file, with a sync after each MiB."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._unsynced = 0

    def write(self, data: bytes) -> None:
        self._file.write(data)
        self._unsynced += len(data)
        if self._unsynced >= SYNC_BYTES:
            self._file.flush()
            Files().sync(self._file.fileno())
            self._unsynced = 0


def free(files: Files, handle: int) -> None:
    """Frees the disk space of an unlinked file by truncating it in steps of ``FREED_BYTES``.

    The caller then closes the file, which frees the rest. Raises ``OSError`` if a truncation or sync fails.
    """
    for size in range(files.size(handle) - FREED_BYTES, 0, -FREED_BYTES):
        files.truncate(handle, size)
        files.sync(handle)


def file_size(files: Files, path: Path) -> int:
    """Returns the size of a file in bytes. Raises ``OSError``."""
    handle = files.open_read(path)
    try:
        return files.size(handle)
    finally:
        files.close(handle)
