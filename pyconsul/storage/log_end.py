"""The file ``raft/log-end``, which records a minimum length of the log, to tell lost data from a torn last write.

See docs/design/storage.md, "A truncated log". Versions before 0.4.0 ignore the file. They only make the log longer, so
the recorded minimum stays valid.

If the operator creates the file ``accept-loss``, the next start skips the length check. That start drops a last segment
without a complete batch, continues after the last batch or the newest snapshot, and deletes ``accept-loss``. This is
safe only for a single server: in a cluster, the other servers rely on the votes and entries that are lost.
"""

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
    """The contents of the file ``log-end``: a point that the write-ahead log is known to have reached.

    All batches numbered below ``batches`` were durable. ``segments`` lists the log's file names at that time.
    """

    batches: int
    segments: tuple[str, ...]
    format: int = FORMAT_5

    def write(self, root: Path, files: Files, guard: Guard) -> None:
        """Replaces ``log-end`` atomically.

        Raises DiskFullError or another StorageError on failure. The old file then stays, unless the directory sync
        after the rename has failed. In that case the new file is in place, but a power loss may bring the old one back.
        """
        text = msgspec.json.encode(self)
        replace_file(files, guard, root / NAME, b"%b\n%08x\n" % (text, crc32(text)))


def read_log_end(root: Path, files: Files, guard: Guard) -> LogEnd | None:
    """Reads the file ``log-end``, or returns None if it is missing or corrupt, since the log is usable without it.

    Raises StorageError if the file cannot be read.
    """
    with guard.reading(root / NAME):
        try:
            data = read_part(files, root / NAME, BYTES_MAX)
        except FileNotFoundError:
            return None
    text, _, checksum = data.partition(b"\n")
    if checksum != b"%08x\n" % crc32(text):
        return None
    return msgspec.json.decode(text, type=LogEnd)
