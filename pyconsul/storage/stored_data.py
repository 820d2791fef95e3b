"""Saves memory by keeping only the disk location of large log entries, whose data is rarely read again."""

from zlib import crc32

from pyconsul.errors import CorruptionError
from pyconsul.storage.files import Files, Guard, read_part
from pyconsul.storage.segment import FRAME_BYTES, Segment

LARGE_BYTES = 4096
"""The size from which an entry's data is left on disk instead of kept in memory.

Smaller entries are not worth it: the reference takes a few hundred bytes of memory, and a read takes 0.1 ms.
"""


class StoredData:
    """A reference to a log entry's data on disk: the ``size`` payload bytes of the frame at ``offset`` in a segment.

    ``bytes()`` reads the data, which works until the segment is deleted.
    """

    __slots__ = ("_files", "_offset", "_segment", "_size")

    def __init__(self, files: Files, segment: Segment, offset: int, size: int) -> None:
        self._files = files
        self._segment = segment
        self._offset = offset
        self._size = size

    def __len__(self) -> int:
        return self._size

    def __bytes__(self) -> bytes:
        """Reads the entry's data from disk. Raises CorruptionError for a wrong checksum, or StorageError."""
        path = self._segment.path
        with Guard().reading(path):
            frame = read_part(self._files, path, FRAME_BYTES + self._size, self._offset)
        if crc32(memoryview(frame)[4:], self._segment.header.salt) != int.from_bytes(frame[:4], "little"):
            raise CorruptionError(f"{path} is damaged at byte {self._offset}: the checksum of a record is wrong")
        return frame[FRAME_BYTES:]
