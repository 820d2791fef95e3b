"""A short text in its own file, such as the node ID. It is always read and replaced as a whole.

Operators may write such files by hand, so they are decoded leniently (codec/text.py).
"""

from __future__ import annotations

from pathlib import Path

from pyconsul.codec.text import decode_text
from pyconsul.errors import ConfigError, CorruptionError
from pyconsul.storage.files import DAMAGED, Files, Guard, move_aside, read_part, replace_file

TEXT_BYTES_MAX = 4096


class TextFile:
    """A crash leaves the old or the new text. The directory is created if necessary. No error is final."""

    def __init__(self, path: Path, files: Files | None = None) -> None:
        self._path = path
        self._files = files or Files()

    def read(self) -> str | None:
        """The text, stripped of whitespace; None if there is no file. Raises StorageError; CorruptionError if it is no
        short text.
        """
        with Guard().reading(self._path):
            try:
                data = read_part(self._files, self._path, TEXT_BYTES_MAX + 1)
            except FileNotFoundError:
                return None
        if len(data) > TEXT_BYTES_MAX:
            raise CorruptionError(
                f"{self._path} is longer than {TEXT_BYTES_MAX} bytes: it is not a file of this program"
            )
        try:
            return decode_text(data).strip()
        except ConfigError as error:
            raise CorruptionError(f"cannot read {self._path}: {error}") from error

    def write(self, text: str) -> None:
        """Durable when it returns. Raises StorageError or DiskFullError; the old text is kept then."""
        replace_file(self._files, Guard(), self._path, text.encode())

    def move_aside(self) -> Path:
        """For damaged content. Returns the new path. Raises StorageError."""
        return move_aside(self._files, Guard(), self._path)

    def moved_aside(self) -> Path | None:
        """Where an earlier, damaged file is; None if there is none. Raises StorageError."""
        aside = self._path.with_name(self._path.name + DAMAGED)
        with Guard().reading(aside):
            try:
                return aside if aside.name in self._files.names(aside.parent) else None
            except FileNotFoundError:
                return None

    def remove(self) -> None:
        """Does nothing if there is no file. Raises StorageError."""
        with Guard().change("remove", self._path):
            if self._path.name in self._files.names(self._path.parent):
                self._files.remove(self._path)
                self._files.sync_dir(self._path.parent)
