"""The queue before the thread that searches the key history. Clients take turns."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from pyconsul.errors import CallerError
from pyconsul.system.limits import limit_reached

WAITING_MAX = 128


class HistoryQueue:
    def __init__(self) -> None:
        self._locks: dict[Hashable, asyncio.Lock] = {}
        self._requests: Counter[Hashable] = Counter()

    @asynccontextmanager
    async def turn(self, client: Hashable) -> AsyncIterator[None]:
        """Waits for the client's earlier requests. Raises CallerError (429) if there are too many."""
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
