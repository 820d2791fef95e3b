"""The primary datacenter, as the servers of a secondary one ask it: by the calls that Consul's servers have for it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from pyconsul.codec.duration import SECOND

ASK_SECONDS = 10.0
FOLLOW_SECONDS = 300.0
"""How long a read waits there for a change."""
LATE_SECONDS = 30.0
"""Waiting reads are answered up to a sixteenth later, so that they do not come all at once."""


class Datacenters(Protocol):
    """Calls to servers of other datacenters."""

    async def ask(
        self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = ASK_SECONDS
    ) -> Any:
        """The result of a call. Its texts are UTF-8 with surrogates for bytes that are none.

        Raises CallerError for what was refused there or cannot be asked, RpcError if nobody answers.
        """


class Primary:
    """``token``: the secret of the token for replication, which may change; empty while there is none."""

    def __init__(self, datacenter: str, datacenters: Datacenters, token: Callable[[], str]) -> None:
        self.datacenter = datacenter
        self.token = token
        self._datacenters = datacenters
        self._server_came = asyncio.Event()

    async def ask(self, method: str, *, seconds_max: float = ASK_SECONDS, **fields: Any) -> Any:
        argument = {"Token": self.token(), **fields}
        return await self._datacenters.ask(self.datacenter, method, argument, seconds_max=seconds_max)

    async def follow(self, method: str, index: int, **fields: Any) -> Any:
        """Waits for a change after ``index``. 0: the leader answers at once, because another server may know less."""
        wait = {"AllowStale": index > 0, "MinQueryIndex": index, "MaxQueryTime": int(FOLLOW_SECONDS * SECOND)}
        argument = {"Token": self.token(), **wait, **fields}
        seconds_max = FOLLOW_SECONDS + LATE_SECONDS
        return await self._datacenters.ask(self.datacenter, method, argument, seconds_max=seconds_max)

    async def pause(self, seconds: float) -> None:
        """Before it is asked again: for so long, or until one more of its servers can be asked."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._server_came.wait()

    def server_came(self) -> None:
        came, self._server_came = self._server_came, asyncio.Event()
        came.set()
