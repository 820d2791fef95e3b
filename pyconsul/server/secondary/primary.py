"""A secondary datacenter's client for the primary one. It uses Consul's RPC methods."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from pyconsul.codec.duration import SECOND

CALL_SECONDS = 10.0
BLOCKING_SECONDS = 300.0
"""The wait time of blocking queries."""
JITTER_SECONDS = 30.0
"""Blocking queries return up to a sixteenth later, because of jitter."""
TRANSFER_SECONDS = 120.0
"""For a long list to be built and to cross a slow link. Keepalive pings find a server that hangs much sooner."""


class Datacenters(Protocol):
    """Calls to servers of other datacenters."""

    async def call(
        self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = CALL_SECONDS
    ) -> Any:
        """The result of a call. Its strings are UTF-8, with surrogate escapes for invalid bytes.

        Raises CallerError if the call was rejected or cannot be made, RpcError if no server replies.
        """


class Primary:
    """``token``: returns the replication token, which may change; empty while there is none. ``is_needed``: without the
    primary, tokens that are not replicated are refused.
    """

    def __init__(
        self, datacenter: str, datacenters: Datacenters, token: Callable[[], str], *, is_needed: bool = False
    ) -> None:
        self.datacenter = datacenter
        self.token = token
        self.is_awaited = is_needed
        """It is needed, and none of its servers has been alive since this one's start."""
        self.resolves_tokens = True
        """False from a failure to resolve a token there until the next success."""
        self._datacenters = datacenters
        self._server_joined = asyncio.Event()

    async def call(self, method: str, *, seconds_max: float = CALL_SECONDS, **fields: Any) -> Any:
        argument = {"Token": self.token(), **fields}
        return await self._datacenters.call(self.datacenter, method, argument, seconds_max=seconds_max)

    async def follow(self, method: str, index: int, **fields: Any) -> Any:
        """A blocking query after ``index``. 0: the leader replies at once, because another server may be stale."""
        wait = {"AllowStale": index > 0, "MinQueryIndex": index, "MaxQueryTime": int(BLOCKING_SECONDS * SECOND)}
        argument = {"Token": self.token(), **wait, **fields}
        seconds_max = BLOCKING_SECONDS + JITTER_SECONDS + TRANSFER_SECONDS
        return await self._datacenters.call(self.datacenter, method, argument, seconds_max=seconds_max)

    async def pause(self, seconds: float) -> None:
        """Backoff before a retry: sleeps for ``seconds``, or until another of the primary's servers is reachable."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._server_joined.wait()

    def on_server_added(self) -> None:
        self.is_awaited = False
        joined, self._server_joined = self._server_joined, asyncio.Event()
        joined.set()
