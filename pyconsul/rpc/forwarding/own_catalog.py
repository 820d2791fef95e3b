"""Reads the catalog for a server's own anti-entropy: locally, or from the leader while this server cannot keep up.

The read at the leader uses the agent token.
"""

from collections.abc import Callable

from pyconsul.errors import PyconsulError
from pyconsul.local.cluster import DirectCatalog
from pyconsul.server.backend import ConsensusApi, ReadMeta, ReadMode, result_of


class ServerCatalog(DirectCatalog):
    """A server's access to the catalog, which reads through ``leaders`` while ``forwards()`` is true."""

    def __init__(self, own: ConsensusApi, leaders: ConsensusApi, forwards: Callable[[], bool]) -> None:
        super().__init__(own)
        self._leaders = leaders
        self._forwards = forwards

    async def read(self) -> ConsensusApi:
        """Reads locally or at the leader. Raises PyconsulError.

        A pending local read is restarted at the leader as soon as this server forwards requests, because with a full
        disk it would never succeed.
        """
        own, forwards, unwatch = self._consensus, self._forwards, None

        def begin(done: Callable[[ReadMeta | PyconsulError | None], None]) -> None:
            nonlocal unwatch
            unwatch = own.health.watch(lambda: done(None) if forwards() else None)
            own.read_then(ReadMode.DEFAULT, done)

        try:
            if not forwards() and (own.read_now(ReadMode.DEFAULT) or await result_of(begin)):
                return own
        finally:
            if unwatch is not None:
                unwatch()
        await self._leaders.read(ReadMode.DEFAULT)
        return self._leaders
