"""The data of large log entries stays on disk; the log in memory holds only its location. It is rarely read again."""

from __future__ import annotations

from zlib import crc32

from pyconsul.errors import CorruptionError
from pyconsul.storage.files import Files, Guard, read_part
from pyconsul.storage.segment import FRAME_BYTES, Segment

LARGE_BYTES = 4096
"""From this size on it pays: the reference takes a few hundred bytes of memory, and a read takes 0.1 ms."""


class StoredData:
    """The ``size`` bytes of data in the frame at ``offset``, as long as the segment is not deleted."""

    __slots__ = ("_files", "_offset", "_segment", "_size")

    def __init__(self, files: Files, segment: Segment, offset: int, size: int) -> None:
        self._files = files
        self._segment = segment
        self._offset = offset
        self._size = size

    def __len__(self) -> int:
        return self._size

    def __bytes__(self) -> bytes:
        """Raises StorageError, CorruptionError."""
        path = self._segment.path
        with Guard().reading(path):
            frame = read_part(self._files, path, FRAME_BYTES + self._size, self._offset)
        if crc32(memoryview(frame)[4:], self._segment.header.salt) != int.from_bytes(frame[:4], "little"):
            raise CorruptionError(f"{path} is damaged at byte {self._offset}: the checksum of a record is wrong")
        return frame[FRAME_BYTES:]
