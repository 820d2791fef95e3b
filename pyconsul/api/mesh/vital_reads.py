"""Lets a server answer the reads that Connect services need for each connection, even without a quorum."""

import asyncio
from contextlib import suppress

from pyconsul.api.blocking import in_task
from pyconsul.api.cache.cached import FILLS_CACHE
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Read
from pyconsul.api.query import Query
from pyconsul.errors import NoLeaderError
from pyconsul.net.http.response import Answer
from pyconsul.server.backend import ReadMode

LEADER_SECONDS_MAX = 1.0
"""How long to wait for the leader before falling back to a stale read.

The timeout is needed because a leader that has just failed is still taken for the leader for some seconds.
"""


class VitalRead(Read):
    """A read endpoint that falls back to a stale read if the leader does not respond.

    If the leader responds, the read sees all earlier writes. With ``?consistent``, there is no fallback.
    """

    def dispatch(self, call: Call) -> Answer:
        has_mode = "consistent" in call.query or ("stale" in call.query and FILLS_CACHE not in call.headers)
        if has_mode or call.api.consensus.read_now(ReadMode.DEFAULT) is not None:
            return super().dispatch(call)
        return in_task(call.charged(self._catch_up_and_dispatch(call)))

    async def _catch_up_and_dispatch(self, call: Call) -> Answer:
        if not await _catches_up(call):
            call.query = Query([*call.query.pairs, (b"stale", b"")])
        return super().dispatch(call)


async def _catches_up(call: Call) -> bool:
    if call.api.consensus.leader_address():
        with suppress(TimeoutError, NoLeaderError):
            async with asyncio.timeout(LEADER_SECONDS_MAX):
                await call.read(ReadMode.DEFAULT)
            return True
    return False
