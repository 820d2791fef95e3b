"""Reads that Connect services need for each connection, and that a server therefore serves without a quorum, too."""

from __future__ import annotations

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
"""A leader that has just failed is still known for some seconds."""


class VitalRead(Read):
    """Sees all earlier writes if the leader responds. Otherwise it is a stale read, unless ``consistent`` is given."""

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
