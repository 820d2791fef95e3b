"""The copies that a server makes of its Raft state before it joins a cluster that was recovered without it.

The recovered cluster replaces the server's log, which may be the last copy of acknowledged writes. Each copy is a
complete Raft directory, ``diverged/left-out-TERM-INDEX``, named after the server's term and last index. Only the
operator deletes it.
"""

import re
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path

from pyconsul.codec.numbers import format_mib
from pyconsul.errors import DiskFullError, NoRoomForCopyError
from pyconsul.storage.files import Files, Guard, write_all
from pyconsul.storage.large_files import file_size
from pyconsul.storage.quarantine import COPIES
from pyconsul.system.failures import NO_SPACE

FOLDER = re.compile(r"left-out-\d+-\d+")
PARTIAL = "left-out.tmp"
"""The folder in which a copy is written. It gets its final name when the copy is complete."""
CHUNK_BYTES = 1 << 20


def describe_copies(sizes: Mapping[Path, int]) -> str:
    """Returns a clause that names the copies and their sizes, or "" if there is none."""
    named = ", ".join(f"{folder} ({format_mib(size)})" for folder, size in sizes.items())
    return f"its data from before a recovery is kept in {named}" if named else ""


class LeftOutCopies:
    """The copies in the Raft directory ``root``, whose snapshots are in the subfolder ``snapshots``.

    ``sizes`` has the bytes of each copy by its folder, and any thread may read it. The methods block. The constructor
    removes a copy that a crash has interrupted, and raises StorageError if it cannot.
    """

    def __init__(self, root: Path, snapshots: str, files: Files, guard: Guard) -> None:
        self.sizes: Mapping[Path, int] = {}
        self._root = root
        self._snapshots = snapshots
        self._files = files
        self._guard = guard
        self._partial = root / COPIES / PARTIAL
        with guard.reading(root / COPIES):
            names = self._names(root / COPIES)
        if PARTIAL in names:
            self._remove_partial()
        self.sizes = {root / COPIES / name: 0 for name in names if FOLDER.fullmatch(name)}
        self.measure()

    def measure(self) -> None:
        """Updates ``sizes``, and forgets the copies that the operator has deleted."""
        # An error, such as a lack of file descriptors, endangers no data. The last sizes stay until the next call.
        with suppress(OSError):
            sizes = {folder: sum(file_size(self._files, path) for path in self._paths(folder)) for folder in self.sizes}
            self.sizes = {folder: size for folder, size in sizes.items() if size}

    def make(self, term: int, index: int, lengths: Mapping[Path, int]) -> Path | None:
        """Copies the first ``lengths`` bytes of files in the Raft directory, and returns the copy's folder.

        Returns None if the log with this ``term`` and last ``index`` has been copied already. Raises DiskFullError,
        after which no file of the copy is left, or another StorageError.
        """
        folder, size = self._root / COPIES / f"left-out-{term}-{index}", sum(lengths.values())
        self.measure()
        if folder in self.sizes:
            return None
        no_room = (
            f"the cluster was recovered without this server, which first needs {format_mib(size)} of free space "
            "for a copy of its own data: make room on the disk"
        )
        with self._guard.change("measure the disk of", self._root):
            space = self._files.space(self._root)
        if space is not None and space.free < size:  # An attempt would fill the disk again at each retry.
            raise NoRoomForCopyError(no_room)
        try:
            self._write(lengths)
            with self._guard.change("rename", self._partial):
                self._files.rename(self._partial, folder)
        except DiskFullError as error:
            self._remove_partial()
            if getattr(error.__cause__, "errno", 0) in NO_SPACE:
                raise NoRoomForCopyError(no_room) from error
            raise
        with self._guard.final("sync", folder.parent):
            self._files.sync_dir(folder.parent)
        self.sizes = {**self.sizes, folder: size}
        return folder

    def _write(self, lengths: Mapping[Path, int]) -> None:
        self._remove_partial()
        with self._guard.change("create", self._partial):
            self._files.make_dir(self._partial / self._snapshots)
        for path, length in lengths.items():
            with self._guard.change("copy", path):
                self._copy(path, self._partial / path.relative_to(self._root), length)
        with self._guard.change("sync", self._partial):
            self._files.sync_dir(self._partial / self._snapshots)
            self._files.sync_dir(self._partial)

    def _copy(self, source: Path, target: Path, length: int) -> None:
        files, offset = self._files, 0
        with ExitStack() as handles:
            handles.callback(files.close, reading := files.open_read(source))
            handles.callback(files.close, writing := files.create(target))
            while data := files.read(reading, min(CHUNK_BYTES, length - offset), offset):
                write_all(files, writing, data, offset)
                offset += len(data)
            files.sync(writing)

    def _remove_partial(self) -> None:
        with self._guard.change("remove", self._partial):
            for path in self._paths(self._partial):
                self._files.remove(path)

    def _paths(self, folder: Path) -> list[Path]:
        """Returns the files of a copy. Raises OSError."""
        logs = [folder / name for name in self._names(folder) if name != self._snapshots]
        return logs + [folder / self._snapshots / name for name in self._names(folder / self._snapshots)]

    def _names(self, folder: Path) -> list[str]:
        try:
            return self._files.names(folder)
        except FileNotFoundError:
            return []
