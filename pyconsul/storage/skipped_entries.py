"""The file that lists the Raft log entries that the operator has configured the server to skip instead of applying.

Because the list is stored, the operator can remove the setting again. A server that skips an entry also takes a
snapshot and drops its log up to there, so that servers that join later get the snapshot rather than the entry.
"""

import re
from collections.abc import Collection
from pathlib import Path

from pyconsul.errors import CorruptionError
from pyconsul.storage.files import Files, Guard, read_part, replace_file

NAME = "skipped-entries"
ENTRY_ID = re.compile(r"[1-9][0-9]*-[1-9][0-9]*-[1-9][0-9]*")
BYTES_MAX = 1 << 20


def remember_skipped(directory: Path, files: Files, configured: Collection[str]) -> frozenset[str]:
    """Adds the ``configured`` entry IDs to the file, and returns all IDs in the file. Raises StorageError on
    failure.
    """
    path, guard = directory / NAME, Guard()
    with guard.reading(path):
        data = read_part(files, path, BYTES_MAX) if NAME in files.names(directory) else b""
    stored = frozenset(data.decode("ascii", "replace").split())
    if not all(map(ENTRY_ID.fullmatch, stored)):
        raise CorruptionError(f"{path} is damaged: replace it by the same file of another server, or remove it")
    skipped = stored.union(configured)
    if skipped != stored:
        replace_file(files, guard, path, "".join(f"{each}\n" for each in sorted(skipped)).encode())
    return skipped
