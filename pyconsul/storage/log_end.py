"""``raft/log-end``: how far the log reached at least. It tells a log that was truncated from a torn write.

See docs/design/storage.md, "A truncated log". Versions before 0.4.0 ignore the file. They only make the log longer,
so what it says stays true.

With the file ``accept-loss``, one start skips the check. It drops a last segment without a complete batch, continues
after the last batch or the newest snapshot, and deletes that file. This is only safe for a single server: in a cluster,
others rely on the votes and entries that it forgets.
"""

from __future__ import annotations

from pathlib import Path
from zlib import crc32

import msgspec

from pyconsul.formats import FORMAT_5
from pyconsul.storage.files import Files, Guard, read_part, replace_file

NAME = "log-end"
ACCEPT_LOSS = "accept-loss"
"""The operator creates this file to start once with what is left of a truncated log."""

BYTES_MAX = 1 << 20


class LogEnd(msgspec.Struct, frozen=True):
    """All batches before number ``batches`` were on disk. ``segments``: the names of the log's files then."""

    batches: int
    segments: tuple[str, ...]
    format: int = FORMAT_5

    def write(self, root: Path, files: Files, guard: Guard) -> None:
        """Raises DiskFullError (the old file is kept), StorageError."""
        text = msgspec.json.encode(self)
        replace_file(files, guard, root / NAME, b"%b\n%08x\n" % (text, crc32(text)))


def read_log_end(root: Path, files: Files, guard: Guard) -> LogEnd | None:
    """None if the file is missing or damaged: the log is complete without it. Raises StorageError."""
    with guard.reading(root / NAME):
        try:
            data = read_part(files, root / NAME, BYTES_MAX)
        except FileNotFoundError:
            return None
    text, _, checksum = data.partition(b"\n")
    if checksum != b"%08x\n" % crc32(text):
        return None
    return msgspec.json.decode(text, type=LogEnd)
