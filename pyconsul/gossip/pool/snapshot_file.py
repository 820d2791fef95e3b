"""Serf's snapshot file: lines of text that are appended, and compacted now and then by replacing the file.

pyconsul/gossip/snapshot.py decides what the lines mean. All methods block: call them from a thread.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from pyconsul.errors import StorageError
from pyconsul.storage.files import Files, Guard, move_aside, read_all

SIZE_MAX = 64 * 1024 * 1024
_find_line = re.compile(rb"^(?:[a-z-]{4,20}: |leave$|#)", re.MULTILINE).search


class MemberSnapshotFile:
    """Serf's snapshot file, kept open from ``open`` to ``close``. Failures raise StorageError, which names the file."""

    def __init__(self, path: Path, files: Files, handle: int, size: int) -> None:
        self._path = path
        self._files = files
        self._handle: int | None = handle
        self._size = size
        self.moved_aside: Path | None = None
        """The path to which ``open`` has moved a damaged snapshot; None if there was no damage."""

    @classmethod
    def open(cls, path: Path, files: Files | None = None) -> tuple[MemberSnapshotFile, list[str]]:
        """Opens or creates the file, and returns it with its complete lines. A torn last line is dropped.

        A file that is too large, or has content but no snapshot line, is renamed to ``moved_aside`` and replaced.
        """
        files = files or Files()
        try:
            files.make_dir(path.parent)
            if path.name in files.names(path.parent):
                handle = files.open(path)
            else:
                handle = files.create(path)
                files.sync_dir(path.parent)
            size = files.size(handle)
            content = read_all(files, handle, size) if size <= SIZE_MAX else b""
        except OSError as error:
            raise StorageError(f"cannot open {path}: {error.strerror}") from error
        if size and not _find_line(content):
            files.close(handle)
            aside = move_aside(files, Guard(), path)
            empty, _ = cls.open(path, files)
            empty.moved_aside = aside
            return empty, []
        whole = content.rfind(b"\n") + 1
        lines = content[:whole].decode("utf-8", "surrogateescape").split("\n")[:-1]
        return cls(path, files, handle, whole), lines

    def append(self, lines: Sequence[str], sync: bool = False) -> None:
        """Appends lines to the file. With ``sync``, they are on the disk when this returns."""
        data = _encode(lines)
        if self._handle is None:
            raise StorageError(f"{self._path} is closed")
        try:
            self._write(self._handle, data, self._size)
            self._size += len(data)
            if sync:
                self._files.sync(self._handle)
        except OSError as error:
            raise StorageError(f"cannot write {self._path}: {error.strerror}") from error

    def rewrite(self, lines: Sequence[str]) -> None:
        """Replaces the file atomically."""
        data = _encode(lines)
        temporary = self._path.with_name(self._path.name + ".compact")
        files = self._files
        try:
            if temporary.name in files.names(temporary.parent):
                files.remove(temporary)
            handle = files.create(temporary)
            try:
                self._write(handle, data, 0)
                files.sync(handle)
                files.rename(temporary, self._path)
                files.sync_dir(self._path.parent)
            except OSError:
                files.close(handle)
                raise
        except OSError as error:
            raise StorageError(f"cannot write {temporary}: {error.strerror}") from error
        if self._handle is not None:
            files.close(self._handle)
        self._handle = handle
        self._size = len(data)

    def _write(self, handle: int, data: bytes, offset: int) -> None:
        view = memoryview(data)
        while view:
            count = self._files.write(handle, view, offset)
            view = view[count:]
            offset += count

    def close(self) -> None:
        if self._handle is not None:
            self._files.close(self._handle)
            self._handle = None


def _encode(lines: Sequence[str]) -> bytes:
    return "".join(line + "\n" for line in lines).encode("utf-8", "surrogateescape")
