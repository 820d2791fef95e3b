"""Joins other agents: once for the command ``join``, and repeatedly for ``-retry-join`` and after a restart.

An entry of ``retry_join`` is a plain address or a lookup: an auto-join entry such as ``provider=…`` or ``exec=…``. How
client agents find servers again after an outage is in client_join.py.
"""

import asyncio
import itertools
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, nullcontext
from functools import partial

from pyconsul.agent.auto_join.lookup import lookups
from pyconsul.agent.supervisor import Supervisor
from pyconsul.codec.join_entry import is_lookup, redact_entry
from pyconsul.config.sections import JoinConfig
from pyconsul.errors import CallerError, RetryError
from pyconsul.gossip.join_remedy import join_remedy
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import NamedWork, is_set_within

REJOIN_RETRY = RetryPolicy(2.0, 30.0)
LOOKUP_SECONDS = 60.0
"""The time after which a lookup of addresses is ended."""
BOOTSTRAP_LOOKUP_SECONDS = 10.0
"""How long a server that may start a cluster alone first looks up the addresses of an existing one."""

Source = Callable[[], Awaitable[Sequence[str]]]
"""A function that returns the addresses for one attempt to join."""


def join_error_text(errors: Sequence[str]) -> str:
    """Formats the errors of a join as Consul does, including the final line breaks."""
    count = len(errors)
    head = f"{count} error{'' if count == 1 else 's'} occurred:"
    return head + "".join(f"\n\t* {error}" for error in errors) + "\n\n"


def name_conflict_warnings(pool: GossipPool) -> list[str]:
    """Returns a warning for each other agent that has this agent's node name, and so keeps it from being a member."""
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
    """Yields a function that looks up the addresses of a ``provider=…`` or ``exec=…`` entry.

    If a lookup fails, the function logs the error and returns no addresses.
    """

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
    """Looks up each auto-join entry of ``retry_join`` once, and returns all addresses.

    The agent's start waits for these lookups, so their timeout is shorter than usual.
    """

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
    """An agent's attempts to join a gossip pool, which are repeated until one address works.

    The agent's own address does not count while others fail: all servers may have the same list, and the network may
    not be up yet.

    Each auto-join entry is a source of addresses, and all plain addresses together are another. Sources are retried
    independently, so that a cloud that does not reply delays no other source.

    ``on_exhausted`` is called when every source has failed ``retry_max`` retries. 0 means no limit. For the LAN pool,
    the limit no longer applies once the agent knows another member.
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
        self.addresses = [entry for entry in entries if not is_lookup(entry)]
        self._lookups = list(dict.fromkeys(filter(is_lookup, entries)))
        self._interval_seconds = interval_seconds
        self._retry_max = retry_max
        """The limit of retries, or 0 for none. It only ever changes to 0, once the agent knows other LAN members."""
        self._logger = logger
        self._on_exhausted = on_exhausted
        self._name = name
        self._unexhausted: set[str | None] = {*self._lookups, *([None] if self.addresses else [])}
        """The sources that have retries left. The set only shrinks, and ``on_exhausted`` is called when it empties."""
        self._has_joined = False
        """Whether a join through any source has succeeded, if only with this agent itself. It is never reset."""

    @property
    def is_exhausted(self) -> bool:
        """Whether all sources of addresses have used up their retries."""
        return not self._unexhausted

    async def run(self) -> None:
        await self.run_sources(self.join_through)

    async def run_sources(self, work: Callable[[str | None], Coroutine[None, None, None]]) -> None:
        """Runs ``work`` concurrently for each auto-join entry, and with None for the plain addresses if any exist."""
        self._logger.info("Joining cluster...", extra=pairs(cluster=self._name))
        async with asyncio.TaskGroup() as group:
            for lookup in self._lookups:
                group.create_task(work(lookup))
            if self.addresses:
                await work(None)

    async def join_through(self, lookup: str | None, until: asyncio.Event | None = None) -> None:
        """Retries joining through one auto-join entry, or through the plain addresses if ``lookup`` is None.

        It returns when any source has joined or all are exhausted, and between two attempts if ``until`` is set.
        """
        found = discovery(lookup, self._logger, self._name, LOOKUP_SECONDS) if lookup else nullcontext()
        async with found as discover:
            await self._retry(lookup, discover, until)

    async def _retry(self, lookup: str | None, discover: Source | None, until: asyncio.Event | None) -> None:
        logger, name = self._logger, self._name
        for attempt in itertools.count(1):
            addresses = await discover() if discover else self.addresses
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
            if self._retry_max and self.knows_other_members():
                self._retry_max = 0  # The limit is lifted permanently, because the known members may be reaped later.
            if self._retry_max and not joined and attempt > self._retry_max:
                self._unexhausted.discard(lookup)
                if self.is_exhausted:
                    error = f"agent: max join {name} retry exhausted, exiting"
                    logger.error("Retry join failed", extra=pairs(error=error))
                    self._on_exhausted()
                    return
            # Plain addresses get a linear backoff: other hosts are often just starting too, and Consul's 30 s would be
            # a noticeable delay. Lookups always wait the full interval, since clouds limit the rate of requests.
            pause = self._interval_seconds if lookup else min(self._interval_seconds, float(attempt))
            error = join_error_text(errors).strip() if addresses else "No servers to join"
            fields = {"cluster": name, "retry_interval": f"{pause:g}s", "error": error}
            if remedy := join_remedy(error, name == "WAN"):
                fields["remedy"] = f"{remedy.text}: -retry-join{'-wan' if remedy.wan else ''}={remedy.host}"
            logger.warning("Join cluster failed, will retry", extra=pairs(**fields))
            if await _pause(pause, until) or self._is_over():
                return

    def knows_other_members(self) -> bool:
        """Returns whether the agent has joined the LAN pool in any way, and so knows other members.

        For the WAN pool it returns False: a datacenter's own servers join that pool automatically, so members prove
        nothing.
        """
        return self._name == "LAN" and self._pool.count() > 1

    def _is_over(self) -> bool:
        """Returns whether retrying can stop, because another source has joined the cluster or no retry is left."""
        return self.is_exhausted or (self._has_joined and self._pool.has_other_members())


async def _pause(seconds: float, until: asyncio.Event | None) -> bool:
    """Sleeps for ``seconds``, or until the event is set. Returns whether the event is set."""
    if until is None:
        await asyncio.sleep(seconds)
        return False
    return await is_set_within(until, seconds)


def joins_exhausted(supervisor: Supervisor) -> None:
    """Ends the agent with exit code 1, as Consul does after ``retry_max`` failed attempts to join."""
    supervisor.fail(RetryError("all retries to join the cluster have failed"), 1)


def joins(
    config: JoinConfig,
    lan: GossipPool,
    wan: GossipPool | None,
    logger: logging.Logger,
    on_exhausted: Callable[[], None],
) -> Iterator[NamedWork]:
    """Yields a server's join tasks: ``retry_join``, ``retry_join_wan``, and rejoining after a restart."""
    if config.retry:
        interval, retry_max = config.retry_interval_seconds, config.retry_max
        yield "retry_join", RetryJoin(lan, config.retry, interval, retry_max, logger, on_exhausted).run
    if config.retry_wan and wan is not None:
        interval, retry_max = config.retry_interval_wan_seconds, config.retry_max_wan
        yield "retry_join_wan", RetryJoin(wan, config.retry_wan, interval, retry_max, logger, on_exhausted, "WAN").run
    yield "rejoin LAN", partial(rejoin, lan)
    if wan is not None:
        yield "rejoin WAN", partial(rejoin, wan)
