"""Pages of the key history that were spilled to disk (state/history_pages.py), one file each.

Snapshots hold them, too, so nothing is synced, and the directory is emptied at startup.
"""

from __future__ import annotations

from pathlib import Path

from pyconsul.storage.files import Files, Guard, read_part, write_all


class HistoryFiles:
    """May be used by several threads, but only one writes."""

    def __init__(self, root: Path, files: Files, guard: Guard) -> None:
        """Empties the directory. Raises DiskFullError, StorageError."""
        self._root = root
        self._files = files
        self._guard = guard
        self._count = 0
        with guard.change("create", root):
            files.make_dir(root)
        for name in files.names(root):
            self.remove(root / name)

    def write(self, data: bytes) -> Path:
        """Raises DiskFullError (there is no file then), StorageError."""
        self._count += 1
        path = self._root / f"{self._count:08d}.page"
        with self._guard.change("write", path):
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
        """Raises StorageError."""
        with self._guard.reading(path):
            return read_part(self._files, path, size)

    def remove(self, path: Path) -> None:
        """Raises StorageError."""
        with self._guard.final("remove", path):
            self._files.remove(path)
