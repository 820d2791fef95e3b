"""The file ``raft/superseded``, which keeps a server stopped after the cluster was recovered without it.

Only version 0.7.0 writes it. Later versions obey it, so that an upgrade does not start a second cluster.
"""

from pathlib import Path

from pyconsul.errors import SupersededError
from pyconsul.storage.files import Files
from pyconsul.storage.text_file import TextFile

NAME = "superseded"


class SupersededFile:
    """The marker file that keeps a server from starting after it was left out of a ``peers.json`` recovery.

    It holds the address of the recovered cluster's leader, and a term that only the recovered cluster has reached. It
    lies beside the log, so moving the log away removes it too.
    """

    def __init__(self, folder: Path, files: Files) -> None:
        self._path = folder / NAME
        self._file = TextFile(self._path, files)

    def check(self, last_term: int) -> None:
        """Refuses the server's start, by raising SupersededError, if the marker file exists.

        The marker no longer counts once the log's ``last_term`` has reached the stored term: the server has then joined
        the recovered cluster, under a version before 0.7.0, which ignores the file. Blocks, and raises StorageError if
        the file cannot be read.
        """
        if (text := self._file.read()) is None:
            return
        address, _, recovered_term = text.partition(" ")
        if not (recovered_term.isdecimal() and last_term >= int(recovered_term)):
            raise self._error(address)

    def _error(self, address: str) -> SupersededError:
        """Returns the error that tells the operator why this server stays stopped, and what to do next."""
        return SupersededError(
            f"this server was left out when the server at {address} was recovered with peers.json. It stays stopped so "
            "that there are not two clusters. Its data is intact, and may have writes that the recovered cluster "
            f"lacks. To keep the recovered cluster, stop this server's service, move {self._path.parent} away, and "
            "start it with retry_join and without -bootstrap or -bootstrap-expect. To go back to the old cluster "
            "instead, stop all servers of the recovered one, and move their raft folders away; then delete "
            f"{self._path} at each old server, and start all servers. First read 'If the lost servers return' in "
            "docs/operate/recovery.md"
        )
