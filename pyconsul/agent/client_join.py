"""Uses a client agent's ``retry_join`` at its start, and again to find servers whenever it has lost all of them."""

import asyncio
import itertools
import logging
from collections.abc import Callable
from contextlib import aclosing

from pyconsul.agent.auto_join.lookup import lookups
from pyconsul.agent.joining import LOOKUP_SECONDS, RetryJoin, join_error_text
from pyconsul.codec.join_entry import redact_entry
from pyconsul.config.sections import JoinConfig
from pyconsul.errors import RetryError
from pyconsul.gossip.member import LEFT
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

OUTAGE_FIRST_SECONDS = 5.0
"""How long a client agent without a live server waits before its first attempt to join again, not counting the
random delay. A restart or a migration of the servers is often over by then.
"""
OUTAGE_SECONDS_PER_MEMBER = 2.0
"""The most random delay that each member of the pool adds between two attempts. On average half of it applies, so a
pool of any size makes at most about one attempt per second through each source of addresses.
"""


class ClientJoin:
    """A client agent's use of ``retry_join``: at its start, and then whenever it has no live server.

    Each source of addresses begins with the first join (``RetryJoin``). Then it is idle while the agent has a server,
    and searches while it has none.

    All agents lose their servers together, and gossip tells all of them when one has found a server. So their attempts
    are spread over a time that grows with the pool.
    """

    def __init__(
        self, pool: GossipPool, config: JoinConfig, logger: logging.Logger, on_exhausted: Callable[[], None]
    ) -> None:
        self._pool = pool
        self._interval_seconds = config.retry_interval_seconds
        self._logger = logger
        self._first_join = RetryJoin(pool, config.retry, self._interval_seconds, config.retry_max, logger, on_exhausted)
        self._is_member = asyncio.Event()
        """Set once the agent knows any other member of the LAN pool. It is never cleared."""
        self._has_server, self._has_no_server = asyncio.Event(), asyncio.Event()
        """Whether the agent knows a live server. Exactly one of the two is set, so that either can be awaited."""
        self._has_no_server.set()

    async def run(self) -> None:
        await self._first_join.run_sources(self._run_source)

    def members_changed(self, has_server: bool) -> None:
        if self._first_join.knows_other_members():
            self._is_member.set()
        (self._has_server if has_server else self._has_no_server).set()
        (self._has_no_server if has_server else self._has_server).clear()

    async def _run_source(self, lookup: str | None) -> None:
        # Lookups slow down as soon as any member is known. Plain addresses use no cloud API, so a starting agent
        # keeps retrying them at full speed until it has a server.
        await self._first_join.join_through(lookup, until=self._is_member if lookup else self._has_server)
        while not self._first_join.is_exhausted:
            await self._has_no_server.wait()
            async with asyncio.TaskGroup() as group:
                search = group.create_task(self._search(lookup))
                await self._has_server.wait()
                search.cancel()

    async def _search(self, lookup: str | None) -> None:
        """Keeps trying to join through an auto-join entry, or the plain addresses (None), until it is cancelled."""
        backoff = RetryPolicy(OUTAGE_FIRST_SECONDS, self._interval_seconds)
        for attempt in itertools.count(1):
            # Failed members count too: they may only be cut off from this agent, and still use the same cloud API.
            members = sum(member.status != LEFT for member in self._pool.members())
            jitter = RetryPolicy(members * OUTAGE_SECONDS_PER_MEMBER, jitter=1.0)
            await asyncio.sleep(backoff.delay(attempt) + jitter.delay())
            outcome = await self._attempt(lookup)
            # Only attempts 1, 2, 4, 8 and so on are warnings, so that a long outage does not fill the log.
            level = logging.WARNING if attempt.bit_count() == 1 else logging.DEBUG
            self._logger.log(level, "No live server, tried retry_join again", extra=pairs(attempt=attempt, **outcome))

    async def _attempt(self, lookup: str | None) -> dict[str, object]:
        """Makes one attempt to join, and returns its outcome as fields for a log line."""
        addresses = self._first_join.addresses
        if lookup:
            # Each attempt starts its own lookup process: the process is large, and the next attempt may be hours away.
            async with aclosing(lookups(lookup, LOOKUP_SECONDS)) as results:
                found = await anext(results)
            if isinstance(found, RetryError) or not found:
                return {"address": redact_entry(lookup), "error": found or "No servers to join"}
            addresses = found
        joined, errors = await self._pool.join(addresses)
        return {"num_agents": joined, "error": join_error_text(errors).strip()} if errors else {"num_agents": joined}
