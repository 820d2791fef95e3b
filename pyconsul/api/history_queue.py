"""Queues searches of the key history per client, so that clients take turns at the thread that runs them."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from pyconsul.errors import CallerError
from pyconsul.system.limits import limit_reached

WAITING_MAX = 128
"""The maximum number of one client's searches that wait. Further ones get status 429."""


class HistoryQueue:
    """A queue that lets each client run one search of the key history at a time."""

    def __init__(self) -> None:
        self._locks: dict[Hashable, asyncio.Lock] = {}
        self._requests: Counter[Hashable] = Counter()

    @asynccontextmanager
    async def turn(self, client: Hashable) -> AsyncIterator[None]:
        """Waits until the client's earlier searches have ended, and holds back its later ones during the block.

        Raises CallerError (429) if too many of the client's searches are waiting.
        """
        if self._requests[client] >= WAITING_MAX:
            limit_reached("history_searches", WAITING_MAX, "further searches of the client are refused")
            raise CallerError(f"{WAITING_MAX} searches of the history wait for this client: send fewer at once", 429)
        self._requests[client] += 1
        try:
            async with self._locks.setdefault(client, asyncio.Lock()):
                yield
        finally:
            self._requests[client] -= 1
            if not self._requests[client]:
                del self._requests[client], self._locks[client]
