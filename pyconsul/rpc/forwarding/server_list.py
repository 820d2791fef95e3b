"""Chooses the server that a client agent uses: fails over after an error, and rebalances periodically. No IO."""

from collections.abc import Iterator

from pyconsul.formats import FORMAT_1
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Random
from pyconsul.system.retry import RetryPolicy

ALL_FAILED_RETRY = RetryPolicy(0.5, jitter=0.5)
"""The backoff after every known server has failed."""


class ServerList:
    """The known servers, the current one first.

    Every client has its own random order, so the clients spread over the servers. A new server gets its share at the
    next ``rebalance``.
    """

    def __init__(self, random: Random) -> None:
        self._random = random
        self._servers: list[ServerInfo] = []

    def __len__(self) -> int:
        return len(self._servers)

    def __iter__(self) -> Iterator[ServerInfo]:
        return iter(self._servers)

    @property
    def current(self) -> ServerInfo | None:
        return self._servers[0] if self._servers else None

    def newer_than(self, older: ServerInfo) -> ServerInfo | None:
        """Returns the first server that supports a newer data format than ``older``, or None."""
        return next((each for each in self._servers if (each.format or FORMAT_1) > (older.format or FORMAT_1)), None)

    def addresses(self) -> set[str]:
        return {server.rpc_address for server in self._servers}

    def update(self, servers: list[ServerInfo]) -> None:
        """Replaces the list of servers. Known ones keep their order; new ones are appended in random order."""
        given = {server.name: server for server in servers}
        kept = [given.pop(old.name) for old in self._servers if old.name in given]
        new = list(given.values())
        self._random.shuffle(new)
        self._servers = kept + new

    def failed(self, address: str) -> None:
        """Moves a failed server to the end of the list.

        When a server dies, many requests report it together. Only the first report has an effect.
        """
        self._servers.sort(key=lambda server: server.rpc_address == address)

    def prefer(self, address: str) -> None:
        """Makes this server the current one, if it is known."""
        self._servers.sort(key=lambda server: server.rpc_address != address)

    def rebalance(self) -> None:
        """Shuffles the list."""
        self._random.shuffle(self._servers)
