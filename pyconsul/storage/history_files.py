"""Pages of the key history that were spilled to disk (state/history/pages.py), one file each.

Snapshots hold them, too, so nothing is synced, and the directory is emptied at startup. No error here says anything
about the log, so each operation has a ``Guard`` of its own.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from pyconsul.errors import StorageError
from pyconsul.storage.files import Files, Guard, read_part, write_all


class HistoryFiles:
    """May be used by several threads, but only one writes. ``startup_error``: why the directory was not emptied."""

    def __init__(self, root: Path, files: Files) -> None:
        self.startup_error: StorageError | None = None
        self._root = root
        self._files = files
        self._count = 0
        try:
            with Guard().change("list", root):
                files.make_dir(root)
                names = files.names(root)
            self._count = max((int(name[:8]) for name in names if name[:8].isdecimal()), default=0)
            for name in names:
                self.remove(root / name)
        except StorageError as error:
            self.startup_error = error

    def write(self, data: bytes) -> Path:
        """Raises StorageError."""
        self._count += 1
        path = self._root / f"{self._count:08d}.page"
        with Guard().change("write", path):
            self._files.make_dir(self._root)
            handle = self._files.create(path)
            try:
                write_all(self._files, handle, data, 0)
            except OSError:
                self._files.remove(path)
                raise
            finally:
                self._files.close(handle)
        return path

    def read(self, path: Path, size: int) -> bytes:
        """Raises DiskFullError if too many files are open, otherwise StorageError."""
        with Guard().change("read", path):
            return read_part(self._files, path, size)

    def remove(self, path: Path) -> None:
        """Raises StorageError."""
        with Guard().change("remove", path), suppress(FileNotFoundError):
            self._files.remove(path)
