"""Joins other agents: once for the command ``join``, repeatedly for ``-retry-join`` and after a restart."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any

from pyconsul.config.sections import JoinConfig
from pyconsul.errors import CallerError, ConfigError
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.system.log import pairs

REJOIN_PAUSE_SECONDS = 2.0
REJOIN_PAUSE_SECONDS_MAX = 30.0


def join_error_text(errors: Sequence[str]) -> str:
    """Consul's error text, including its final line breaks."""
    count = len(errors)
    head = f"{count} error{'' if count == 1 else 's'} occurred:"
    return head + "".join(f"\n\t* {error}" for error in errors) + "\n\n"


def name_conflict_warnings(pool: GossipPool) -> list[str]:
    """A warning if a node name conflict keeps this agent from being a member; empty if there is none."""
    name = pool.config.name
    _, other = pool.name_conflicts().get(name, ("", ""))
    taken = f"The agent at {other} has the node name {name}, too. Start one of the two with another -node"
    return [taken] if other else []


async def join_once(pool: GossipPool, address: str) -> list[str]:
    """Joins through one address. Returns warnings about a join that succeeded but may not work.

    Raises CallerError (500) if no agent replied.
    """
    joined, errors = await pool.join([address])
    if not joined:
        raise CallerError(join_error_text(errors), 500)
    return name_conflict_warnings(pool)


def check_retry_addresses(config: JoinConfig) -> None:
    """Raises ConfigError for ``provider=…`` addresses. It names only the provider: the rest may hold credentials."""
    for flag, addresses in (("-retry-join", config.retry), ("-retry-join-wan", config.retry_wan)):
        for address in addresses:
            if provider := re.search(r"provider=\"?[\w-]*\"?", address):
                raise ConfigError(f"{flag}: {provider[0]!r}: cloud auto-join is not supported; use addresses")


def has_other_members(pool: GossipPool) -> bool:
    return any(member.status == ALIVE and member.name != pool.config.name for member in pool.members())


async def rejoin(pool: GossipPool) -> None:
    """Tries to rejoin through known members until one replies or another agent has found this one.

    One attempt is not enough. When all servers restart one after the other, those that consider this member dead do not
    contact it and wait for it to join.
    """
    pause = REJOIN_PAUSE_SECONDS
    while pool.remembers_others and not await pool.rejoin():
        await asyncio.sleep(pause)
        pause = min(2 * pause, REJOIN_PAUSE_SECONDS_MAX)
        if has_other_members(pool):
            return


class RetryJoin:
    """Retries joining until one address works. The agent's own does not count while others fail: all servers may have
    the same list, and the network may not be up yet.

    ``retry_max``: the number of retries, after which ``on_exhausted`` is called; 0 for no limit.
    """

    def __init__(
        self,
        pool: GossipPool,
        addresses: Sequence[str],
        interval_seconds: float,
        retry_max: int,
        logger: logging.Logger,
        on_exhausted: Callable[[], None],
        name: str = "LAN",
    ) -> None:
        self._pool = pool
        self._addresses = addresses
        self._interval_seconds = interval_seconds
        self._retry_max = retry_max
        self._logger = logger
        self._on_exhausted = on_exhausted
        self._name = name

    async def run(self) -> None:
        attempt = 0
        logger = self._logger
        logger.info("Joining cluster...", extra=pairs(cluster=self._name))
        while True:
            joined, errors = await self._pool.join(self._addresses)
            if joined and (not errors or has_other_members(self._pool)):
                logger.info(f"({self._name}) joined", extra=pairs(number_of_nodes=joined))
                logger.info(
                    "Join cluster completed. Synced with initial agents",
                    extra=pairs(cluster=self._name, num_agents=joined),
                )
                return
            attempt += 1
            if self._retry_max and not joined and attempt > self._retry_max:
                logger.error(
                    "Retry join failed",
                    extra=pairs(error=f"agent: max join {self._name} retry exhausted, exiting"),
                )
                self._on_exhausted()
                return
            # A linear backoff: at first other hosts are often just starting too, and Consul's 30 s would be felt.
            pause = min(self._interval_seconds, float(attempt))
            logger.warning(
                "Join cluster failed, will retry",
                extra=pairs(cluster=self._name, retry_interval=f"{pause:g}s", error=join_error_text(errors).strip()),
            )
            await asyncio.sleep(pause)


def joins(
    config: JoinConfig,
    lan: GossipPool,
    wan: GossipPool | None,
    logger: logging.Logger,
    on_exhausted: Callable[[], None],
) -> Iterator[Coroutine[Any, Any, None]]:
    """The agent's join tasks: ``retry_join``, ``retry_join_wan``, and rejoining after a restart."""
    if config.retry:
        interval, retry_max = config.retry_interval_seconds, config.retry_max
        yield RetryJoin(lan, config.retry, interval, retry_max, logger, on_exhausted).run()
    if config.retry_wan and wan is not None:
        interval, retry_max = config.retry_interval_wan_seconds, config.retry_max_wan
        yield RetryJoin(wan, config.retry_wan, interval, retry_max, logger, on_exhausted, "WAN").run()
    yield rejoin(lan)
    if wan is not None:
        yield rejoin(wan)
