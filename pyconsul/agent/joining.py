"""Joins other agents: once for the command ``join``, repeatedly for ``-retry-join`` and after a restart."""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, nullcontext, suppress
from functools import partial

from pyconsul.agent.auto_join.lookup import lookups
from pyconsul.codec.join_entry import is_lookup, redact_entry
from pyconsul.config.sections import JoinConfig
from pyconsul.errors import CallerError, RetryError
from pyconsul.gossip.join_remedy import join_remedy
from pyconsul.gossip.member import LEFT
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import NamedWork

REJOIN_RETRY = RetryPolicy(2.0, 30.0)
LOOKUP_SECONDS = 60.0
BOOTSTRAP_LOOKUP_SECONDS = 10.0
OUTAGE_FIRST_SECONDS = 5.0
"""The first pause of a client agent that has no live server: a restart or a migration is often over by then."""
OUTAGE_SECONDS_PER_MEMBER = 2.0
"""The jitter of each pause. On average half of it applies, so a pool of any size makes one attempt per second."""

Source = Callable[[], Awaitable[Sequence[str]]]
"""Gives the addresses for one attempt to join."""


def join_error_text(errors: Sequence[str]) -> str:
    """Consul's error text, including its final line breaks."""
    count = len(errors)
    head = f"{count} error{'' if count == 1 else 's'} occurred:"
    return head + "".join(f"\n\t* {error}" for error in errors) + "\n\n"


def name_conflict_warnings(pool: GossipPool) -> list[str]:
    """A warning if a node name conflict keeps this agent from being a member; empty if there is none."""
    name = pool.config.name
    return [
        f"The agent at {other} has the node name {name}, too. Start one of the two with another -node"
        for each, _, other in pool.name_conflicts()
        if each == name
    ]


async def join_once(pool: GossipPool, address: str) -> list[str]:
    """Joins through one address. Returns warnings about a join that succeeded but may not work.

    Raises CallerError (500) if no agent replied.
    """
    joined, errors = await pool.join([address])
    if not joined:
        raise CallerError(join_error_text(errors), 500)
    return name_conflict_warnings(pool)


@asynccontextmanager
async def discovery(entry: str, logger: logging.Logger, cluster: str, timeout_seconds: float) -> AsyncIterator[Source]:
    """The source for ``provider=…`` or ``exec=…``. After an error, which is logged, it has no addresses."""

    async def discover() -> Sequence[str]:
        found = await anext(results)
        if isinstance(found, RetryError):
            fields = pairs(cluster=cluster, address=redact_entry(entry), error=found)
            logger.error("Cannot discover address", extra=fields)
            return []
        logger.info("Discovered servers", extra=pairs(cluster=cluster, servers=" ".join(found)))
        return found

    async with aclosing(lookups(entry, timeout_seconds)) as results:
        yield discover


async def discover_before_bootstrap(config: JoinConfig, logger: logging.Logger) -> list[str]:
    """The addresses of all lookups in ``retry_join``. The agent's start waits for them, so they get less time."""

    async def once(entry: str) -> Sequence[str]:
        async with discovery(entry, logger, "LAN", BOOTSTRAP_LOOKUP_SECONDS) as discover:
            return await discover()

    results = await asyncio.gather(*map(once, filter(is_lookup, config.retry)))
    return [address for found in results for address in found]


async def rejoin(pool: GossipPool) -> None:
    """Tries to rejoin through known members until one replies or another agent has found this one.

    One attempt is not enough. When all servers restart one after the other, those that consider this member dead do not
    contact it and wait for it to join.
    """
    failures = 0
    while pool.remembers_others and not await pool.rejoin():
        failures += 1
        await asyncio.sleep(REJOIN_RETRY.delay(failures))
        if pool.has_other_members():
            return


class RetryJoin:
    """Retries joining until one address works. The agent's own does not count while others fail: all servers may have
    the same list, and the network may not be up yet.

    The plain addresses together and each lookup are sources with attempts of their own, so that a cloud that does not
    reply delays no other.

    ``retry_max``: the number of retries that all sources get before ``on_exhausted`` is called; 0 for no limit.
    """

    def __init__(
        self,
        pool: GossipPool,
        entries: Sequence[str],
        interval_seconds: float,
        retry_max: int,
        logger: logging.Logger,
        on_exhausted: Callable[[], None],
        name: str = "LAN",
    ) -> None:
        self._pool = pool
        self._addresses = [entry for entry in entries if not is_lookup(entry)]
        self._lookups = list(dict.fromkeys(filter(is_lookup, entries)))
        self._interval_seconds = interval_seconds
        self._retry_max = retry_max
        self._logger = logger
        self._on_exhausted = on_exhausted
        self._name = name
        self._unexhausted: set[str | None] = {*self._lookups, *([None] if self._addresses else [])}
        self._has_joined = False

    async def run(self) -> None:
        self._logger.info("Joining cluster...", extra=pairs(cluster=self._name))
        async with asyncio.TaskGroup() as group:
            for lookup in self._lookups:
                group.create_task(self._run_source(lookup))
            if self._addresses:
                await self._run_source(None)

    async def _run_source(self, lookup: str | None) -> None:
        """The attempts of a lookup, or of the plain addresses (None)."""
        found = discovery(lookup, self._logger, self._name, LOOKUP_SECONDS) if lookup else nullcontext()
        async with found as discover:
            await self._retry(lookup, discover)

    async def _retry(self, lookup: str | None, discover: Source | None) -> None:
        logger, name = self._logger, self._name
        for attempt in itertools.count(1):
            addresses = await discover() if discover else self._addresses
            joined, errors = await self._pool.join(addresses) if addresses else (0, [])
            if joined and (not errors or self._pool.has_other_members()):
                self._has_joined = True
                logger.info(f"({name}) joined", extra=pairs(number_of_nodes=joined))
                logger.info(
                    "Join cluster completed. Synced with initial agents", extra=pairs(cluster=name, num_agents=joined)
                )
                return
            if self._is_over():
                return
            if self._retry_max and self._knows_other_members():
                self._retry_max = 0  # for good: they may be reaped later
            if self._retry_max and not joined and attempt > self._retry_max:
                self._unexhausted.discard(lookup)
                if not self._unexhausted:
                    error = f"agent: max join {name} retry exhausted, exiting"
                    logger.error("Retry join failed", extra=pairs(error=error))
                    self._on_exhausted()
                    return
            # A linear backoff: at first other hosts are often just starting too, and Consul's 30 s would be felt.
            # Not for lookups, since clouds limit the rate of requests.
            pause = self._interval_seconds if lookup else min(self._interval_seconds, float(attempt))
            error = join_error_text(errors).strip() if addresses else "No servers to join"
            fields = {"cluster": name, "retry_interval": f"{pause:g}s", "error": error}
            if remedy := join_remedy(error, name == "WAN"):
                fields["remedy"] = f"{remedy.text}: -retry-join{'-wan' if remedy.wan else ''}={remedy.host}"
            logger.warning("Join cluster failed, will retry", extra=pairs(**fields))
            if not await self._pause(pause, lookup):
                return

    def _knows_other_members(self) -> bool:
        """Whether it has joined in any way. The WAN pool does not tell: a datacenter's servers join it unasked."""
        return self._name == "LAN" and self._pool.count() > 1

    async def _pause(self, seconds: float, lookup: str | None) -> bool:
        """Waits for the next attempt. Returns whether it is still needed."""
        await asyncio.sleep(seconds)
        return not self._is_over()

    def _is_over(self) -> bool:
        """Whether another source has found the cluster, or has used up the last retry."""
        return not self._unexhausted or (self._has_joined and self._pool.has_other_members())


class ClientJoin(RetryJoin):
    """A client agent's ``retry_join``: at its start, and then whenever it has no live server.

    All agents lose their servers together, and gossip tells all when one has found a server. So they take turns.
    """

    def __init__(
        self, pool: GossipPool, config: JoinConfig, logger: logging.Logger, on_exhausted: Callable[[], None]
    ) -> None:
        super().__init__(pool, config.retry, config.retry_interval_seconds, config.retry_max, logger, on_exhausted)
        self._is_member, self._has_server, self._has_no_server = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._has_no_server.set()

    def members_changed(self, has_server: bool) -> None:
        if self._knows_other_members():
            self._is_member.set()
        (self._has_server if has_server else self._has_no_server).set()
        (self._has_no_server if has_server else self._has_server).clear()

    async def _run_source(self, lookup: str | None) -> None:
        await super()._run_source(lookup)
        while self._unexhausted:
            await self._has_no_server.wait()
            async with asyncio.TaskGroup() as group:
                search = group.create_task(self._search(lookup))
                await self._has_server.wait()
                search.cancel()

    async def _pause(self, seconds: float, lookup: str | None) -> bool:
        # Plain addresses cost no cloud anything, so a starting agent takes no turns for them.
        enough = self._is_member if lookup else self._has_server
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await enough.wait()
        return not (enough.is_set() or self._is_over())

    async def _search(self, lookup: str | None) -> None:
        """The attempts of one source during an outage."""
        backoff = RetryPolicy(OUTAGE_FIRST_SECONDS, self._interval_seconds)
        for attempt in itertools.count(1):
            # Failed members count: cut off from this agent, they may still use the same cloud.
            members = sum(member.status != LEFT for member in self._pool.members())
            jitter = RetryPolicy(members * OUTAGE_SECONDS_PER_MEMBER, jitter=1.0)
            await asyncio.sleep(backoff.delay(attempt) + jitter.delay())
            outcome = await self._attempt(lookup)
            level = logging.WARNING if attempt.bit_count() == 1 else logging.DEBUG  # ever more rarely
            self._logger.log(level, "No live server, tried retry_join again", extra=pairs(attempt=attempt, **outcome))

    async def _attempt(self, lookup: str | None) -> dict[str, object]:
        """Returns the fields for the log."""
        addresses = self._addresses
        if lookup:
            # A process for each attempt: it is large, and the next turn may be hours away.
            async with aclosing(lookups(lookup, LOOKUP_SECONDS)) as results:
                found = await anext(results)
            if isinstance(found, RetryError) or not found:
                return {"address": redact_entry(lookup), "error": found or "No servers to join"}
            addresses = found
        joined, errors = await self._pool.join(addresses)
        return {"num_agents": joined, "error": join_error_text(errors).strip()} if errors else {"num_agents": joined}


def joins(
    config: JoinConfig,
    lan: GossipPool,
    wan: GossipPool | None,
    logger: logging.Logger,
    on_exhausted: Callable[[], None],
) -> Iterator[NamedWork]:
    """A server's join tasks: ``retry_join``, ``retry_join_wan``, and rejoining after a restart."""
    if config.retry:
        interval, retry_max = config.retry_interval_seconds, config.retry_max
        yield "retry_join", RetryJoin(lan, config.retry, interval, retry_max, logger, on_exhausted).run
    if config.retry_wan and wan is not None:
        interval, retry_max = config.retry_interval_wan_seconds, config.retry_max_wan
        yield "retry_join_wan", RetryJoin(wan, config.retry_wan, interval, retry_max, logger, on_exhausted, "WAN").run
    yield "rejoin LAN", partial(rejoin, lan)
    if wan is not None:
        yield "rejoin WAN", partial(rejoin, wan)
