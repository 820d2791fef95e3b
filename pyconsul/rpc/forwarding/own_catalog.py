"""Reads the catalog for a server's own anti-entropy: locally, or from the leader while this server cannot keep up.

The read at the leader uses the agent token.
"""

from collections.abc import Callable

from pyconsul.errors import PyconsulError
from pyconsul.server.backend import ConsensusApi, ReadMeta, ReadMode, result_of


async def read_own_or_leaders(own: ConsensusApi, leaders: ConsensusApi, forwards: Callable[[], bool]) -> ConsensusApi:
    """Reads locally or at the leader, and returns whichever of ``own`` and ``leaders`` then has a current ``store``.

    A pending local read is restarted at the leader as soon as ``forwards()`` is true, because with a full disk it would
    never succeed. Raises PyconsulError.
    """
    unwatch = None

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
    await leaders.read(ReadMode.DEFAULT)
    return leaders
