"""Writes and frees large files incrementally, because they share the disk with the log.

An fsync of the log waits for all of the disk's pending IO, and 100 MB at once take 0.1 s and more.
"""

from __future__ import annotations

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
    """Truncates an unlinked file step by step; closing it frees the rest. Raises ``OSError``."""
    for size in range(files.size(handle) - FREED_BYTES, 0, -FREED_BYTES):
        files.truncate(handle, size)
        files.sync(handle)
