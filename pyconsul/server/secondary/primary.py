"""A secondary datacenter's client for the primary one. It uses Consul's RPC methods."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from pyconsul.codec.duration import SECOND

CALL_SECONDS = 10.0
BLOCKING_SECONDS = 300.0
"""The wait time of blocking queries."""
JITTER_SECONDS = 30.0
"""The extra time allowed for a blocking query, which jitter prolongs by up to a sixteenth of its wait time."""
TRANSFER_SECONDS = 120.0
"""The time allowed for the primary to build a long list and send it over a slow link.

The limit can be generous, because keepalive pings detect a hung server much sooner.
"""


class Datacenters(Protocol):
    """The interface for calling the servers of other datacenters."""

    async def call(
        self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = CALL_SECONDS
    ) -> Any:
        """Calls an RPC method in ``datacenter``, and returns the result.

        Strings in the result are decoded as UTF-8, with surrogate escapes for invalid bytes. Raises CallerError if the
        call was rejected or cannot be made, and RpcError if no server replies.
        """


class Primary:
    """An RPC client for the primary datacenter, which sends the replication token with its calls.

    ``token`` returns the replication token, which may change, and is empty while there is none. ``is_needed`` says that
    ACL tokens which are not replicated here are refused while the primary is unreachable.
    """

    def __init__(
        self, datacenter: str, datacenters: Datacenters, token: Callable[[], str], *, is_needed: bool = False
    ) -> None:
        self.datacenter = datacenter
        self.token = token
        self.is_awaited = is_needed
        """Whether the primary is needed, but none of its servers has been seen alive since this server started."""
        self.resolves_tokens = True
        """Whether the last attempt to resolve a token at the primary succeeded. True before the first attempt."""
        self._datacenters = datacenters
        self._server_joined = asyncio.Event()

    async def call(self, method: str, *, seconds_max: float = CALL_SECONDS, **fields: Any) -> Any:
        argument = {"Token": self.token(), **fields}
        return await self._datacenters.call(self.datacenter, method, argument, seconds_max=seconds_max)

    async def follow(self, method: str, index: int, **fields: Any) -> Any:
        """Sends a blocking query that waits for changes after ``index``, and returns the reply.

        Any server may answer, except with index 0: then the leader replies at once, because another server may be
        stale.
        """
        wait = {"AllowStale": index > 0, "MinQueryIndex": index, "MaxQueryTime": int(BLOCKING_SECONDS * SECOND)}
        argument = {"Token": self.token(), **wait, **fields}
        seconds_max = BLOCKING_SECONDS + JITTER_SECONDS + TRANSFER_SECONDS
        return await self._datacenters.call(self.datacenter, method, argument, seconds_max=seconds_max)

    async def pause(self, seconds: float) -> None:
        """Sleeps before a retry: for ``seconds``, or until another of the primary's servers becomes reachable."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._server_joined.wait()

    def on_server_added(self) -> None:
        self.is_awaited = False
        joined, self._server_joined = self._server_joined, asyncio.Event()
        joined.set()
