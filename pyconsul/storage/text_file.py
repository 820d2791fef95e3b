"""A short text in its own file, such as the node ID. It is always read and replaced as a whole.

Operators may write such files by hand, so they are decoded by codec/text.py.
"""

from pathlib import Path

from pyconsul.codec.text import decode_text
from pyconsul.errors import ConfigError, CorruptionError
from pyconsul.storage.files import DAMAGED, Files, Guard, move_aside, read_part, replace_file

TEXT_BYTES_MAX = 4096


class TextFile:
    """A small text file that is replaced atomically, so that a crash leaves either the old or the new text.

    Its directory is created if necessary. Unlike with the Raft log, an IO error does not block later writes.
    """

    def __init__(self, path: Path, files: Files | None = None) -> None:
        self._path = path
        self._files = files or Files()

    def read(self) -> str | None:
        """Returns the file's text without surrounding whitespace, or None if the file does not exist.

        Raises CorruptionError if the content is too long or is not text, and StorageError if it cannot be read.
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
        """Replaces the text atomically and durably.

        Raises StorageError or DiskFullError on failure. The old text then stays, unless the directory sync after the
        rename has failed. In that case the file has the new text, but a power loss may bring the old one back.
        """
        replace_file(self._files, Guard(), self._path, text.encode())

    def move_aside(self) -> Path:
        """Renames a corrupt file to ``NAME.damaged``, and returns the new path. Raises StorageError on failure."""
        return move_aside(self._files, Guard(), self._path)

    def moved_aside(self) -> Path | None:
        """Returns the path of the corrupt file that an earlier ``move_aside`` left, or None. May raise StorageError."""
        aside = self._path.with_name(self._path.name + DAMAGED)
        with Guard().reading(aside):
            try:
                return aside if aside.name in self._files.names(aside.parent) else None
            except FileNotFoundError:
                return None

    def remove(self) -> None:
        """Deletes the file durably, if it exists. Raises StorageError on failure."""
        with Guard().change("remove", self._path):
            if self._path.name in self._files.names(self._path.parent):
                self._files.remove(self._path)
                self._files.sync_dir(self._path.parent)
