"""Stores the pages of the KV history that were spilled to disk (state/history/pages.py), one file per page.

Snapshots also contain these pages, so the files are never synced and are deleted at startup. Each operation has its own
``Guard``, because an error here must not stop writes to the Raft log.
"""

from contextlib import suppress
from pathlib import Path

from pyconsul.errors import StorageError
from pyconsul.storage.files import Files, Guard, read_part, write_all


class HistoryFiles:
    """The directory of spilled history pages. Several threads may read, but only one may write.

    The constructor empties the directory. If that fails, the error is stored in ``startup_error``.
    """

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
        """Writes a page to a new file and returns its path. Raises StorageError on failure."""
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
        """Reads a file that holds one page of the KV history, that is, a compressed batch of changes to keys.

        Raises DiskFullError if too many files are open, and StorageError for other failures.
        """
        with Guard().change("read", path):
            return read_part(self._files, path, size)

    def remove(self, path: Path) -> None:
        """Deletes a page's file if it exists. Raises StorageError on failure."""
        with Guard().change("remove", path), suppress(FileNotFoundError):
            self._files.remove(path)
