"""The files that a server keeps when its replicated state has diverged from that of other servers.

They are a marker that the server is quarantined, the record of a dispute (a divergence without a majority), and copies
of the diverged state. All methods block and may raise StorageError. Such an error can prevent a start, but does not
stop a running server.
"""

import re
from pathlib import Path

from pyconsul.model.verification import DISPUTE_COPY, REPAIR_COPY
from pyconsul.storage.files import Files, Guard, read_part, replace_file, write_all
from pyconsul.storage.large_files import SYNC_BYTES

MARKER = "quarantine"
MARKER_TEXT = b"This server's state differs from the majority's. It serves nothing until this is resolved.\n"
DISPUTE = "dispute"
DISPUTE_BYTES_MAX = 1 << 20
COPIES = "diverged"
COPY = re.compile(rf"(?:{REPAIR_COPY}|{DISPUTE_COPY})-(\d+)\.snap")
PARTIAL = "state.tmp"
COPIES_MAX = 3


class QuarantineFiles:
    """Reads and writes the quarantine marker, the dispute record and the copies of a server's diverged state.

    ``directory`` is the Raft log's directory, so moving the log away for a fresh start also removes the marker.
    """

    def __init__(self, directory: Path, files: Files) -> None:
        self._directory = directory
        self._copies = directory / COPIES
        self._files = files

    def is_marked(self) -> bool:
        return MARKER in self._names(self._directory)

    def set_marked(self, marked: bool) -> None:
        self._set(MARKER, MARKER_TEXT if marked else None)

    def dispute(self) -> bytes | None:
        if DISPUTE not in self._names(self._directory):
            return None
        with Guard().reading(self._directory / DISPUTE):
            return read_part(self._files, self._directory / DISPUTE, DISPUTE_BYTES_MAX)

    def set_dispute(self, data: bytes | None) -> None:
        self._set(DISPUTE, data)

    def _set(self, name: str, data: bytes | None) -> None:
        path = self._directory / name
        if data is not None:
            replace_file(self._files, Guard(), path, data)
        elif name in self._names(self._directory):
            with Guard().change("remove", path):
                self._files.remove(path)
                self._files.sync_dir(self._directory)

    def copies(self) -> list[Path]:
        """Returns the paths of the saved copies of the state, oldest first."""
        names = self._names(self._copies) if COPIES in self._names(self._directory) else []
        found = sorted((int(match[1]), name) for name in names if (match := COPY.fullmatch(name)))
        return [self._copies / name for _, name in found]

    def copy_path(self, kind: str, index: int) -> Path:
        return self._copies / f"{kind}-{index}.snap"

    def begin_copy(self) -> CopyWriter:
        path = self._copies / PARTIAL
        with Guard().change("create", path):
            self._files.make_dir(self._copies)
            if PARTIAL in self._files.names(self._copies):  # An earlier crash left a partial copy behind.
                self._files.remove(path)
            return CopyWriter(self._files, path)

    def keep_copy(self, writer: CopyWriter, path: Path) -> None:
        """Commits a copy of the state to ``path``, which comes from ``copy_path``.

        Of the earlier copies, all but the oldest and the newest are deleted.
        """
        writer.commit(path)
        for old in self.copies()[1 : 1 - COPIES_MAX]:
            with Guard().change("remove", old):
                self._files.remove(old)

    def _names(self, path: Path) -> list[str]:
        with Guard().reading(path):
            return self._files.names(path)


class CopyWriter:
    """Writes a file under a temporary name. ``close`` removes it, unless it was committed."""

    def __init__(self, files: Files, path: Path) -> None:
        self._files = files
        self._path = path
        self._handle = files.create(path)
        self._size = self._synced = 0
        self._is_committed = False

    def write(self, data: bytes) -> None:
        with Guard().change("write to", self._path):
            write_all(self._files, self._handle, data, self._size)
            self._size += len(data)
            # Sync in small steps, because one large sync would delay the Raft log's syncs.
            if self._size - self._synced >= SYNC_BYTES:
                self._files.sync(self._handle)
                self._synced = self._size

    def commit(self, path: Path) -> None:
        with Guard().change("write to", path):
            self._files.sync(self._handle)
            self._files.rename(self._path, path)
            self._is_committed = True
            self._files.sync_dir(path.parent)

    def close(self) -> None:
        with Guard().change("remove", self._path):
            self._files.close(self._handle)
            if not self._is_committed:
                self._files.remove(self._path)
