"""``raft/superseded``: keeps a server stopped after it has given way to a recovery (docs/design/server-life.md)."""

from __future__ import annotations

from pathlib import Path

from pyconsul.errors import SupersededError
from pyconsul.storage.files import Files
from pyconsul.storage.text_file import TextFile

NAME = "superseded"


class SupersededFile:
    """The file holds the address of the recovered leader. It lies beside the log, and so is moved away with it."""

    def __init__(self, folder: Path, files: Files) -> None:
        self._path = folder / NAME
        self._file = TextFile(self._path, files)

    def write(self, address: str) -> None:
        """Stores the address durably. Blocks, and raises StorageError."""
        self._file.write(f"{address}\n")

    def check(self) -> None:
        """Raises SupersededError if the file exists. Blocks, and raises StorageError if it cannot be read."""
        if (address := self._file.read()) is not None:
            raise self.error(address)

    def error(self, address: str) -> SupersededError:
        """The error that tells the operator why this server stays stopped, and how to go on."""
        return SupersededError(
            f"this server was left out when the server at {address} was recovered with peers.json. It stays stopped so "
            "that there are not two clusters. Its data is intact, and may have writes that the recovered cluster "
            f"lacks. To keep the recovered cluster, stop this server's service, move {self._path.parent} away, and "
            "start it with retry_join and without -bootstrap or -bootstrap-expect. To go back to the old cluster "
            "instead, stop all servers of the recovered one, and move their raft folders away; then delete "
            f"{self._path} at each old server, and start all servers. First read 'If the lost servers return' in "
            "docs/reference/recovery.md"
        )
