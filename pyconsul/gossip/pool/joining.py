"""Finds other members: by addresses that people gave, or by those known from before a restart."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import PeerError
from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.config import is_ours
from pyconsul.gossip.pool.exchanges import Exchanges
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.resolve import Resolved, resolve
from pyconsul.system.clock import Clock, Random

UNMET_MAX = 8
"""Members that a rejoin asks although one has answered already. Gossip tries the rest from time to time."""


class Joining:
    """``enter`` gives the core, or raises CallerError when the pool has stopped. ``port``: of addresses without one."""

    def __init__(
        self,
        enter: Callable[[], GossipCore],
        exchanges: Exchanges,
        port: int,
        clock: Clock,
        random: Random,
        log: PoolLog,
    ) -> None:
        self._enter = enter
        self._exchanges = exchanges
        self._port = port
        self._clock = clock
        self._random = random
        self._log = log

    async def join(self, addresses: Sequence[str]) -> tuple[int, list[str]]:
        """Returns how many addresses worked, and an error message for each of the others."""
        joined = 0
        errors: list[str] = []
        for address in addresses:
            try:
                targets = await resolve(address, self._port)
            except PeerError as error:
                errors.append(f"Failed to resolve {address}: {error}")
                continue
            for target in targets:
                error_text = await self._join_one(target, ignore_old_events=True)
                if error_text is None:
                    joined += 1
                else:
                    errors.append(f"Failed to join {join_host_port(target.host, target.port)}: {error_text}")
        return joined, errors

    async def rejoin(self) -> bool:
        """Joins through members known from before the restart. Returns whether one answered.

        Usually the first answer tells of all others. Those that it does not tell of are asked too: after a restart of
        several members, each may otherwise find only one that knows as little as itself.
        """
        core = self._enter()
        known = list(core.restored_nodes.items())
        self._random.shuffle(known)
        joined, unmet = False, 0
        for name, address in known:
            if joined:
                met = core.serf.members.get(name)
                if met is not None and met.status == ALIVE:
                    continue
                unmet += 1
                if unmet > UNMET_MAX:
                    break
            self._tell(logging.INFO, f"Attempting re-join to previously known node: {name}: {address}")
            try:
                targets = await resolve(address, self._port)
            except PeerError:
                continue
            if await self._join_one(targets[0], ignore_old_events=False, is_known=True) is None:
                self._tell(logging.INFO, f"Re-joined to previously known node: {name}: {address}")
                joined = True
        if core.restored_any and not joined:
            self._tell(logging.WARNING, "Failed to re-join any previously known node")
        return joined

    async def _join_one(self, target: Resolved, ignore_old_events: bool, is_known: bool = False) -> str | None:
        core = self._enter()
        effect = core.open_join(self._clock.monotonic(), target.packed, target.port, ignore_old_events, is_known)
        try:
            await self._exchanges.ask(effect)
        except PeerError as error:
            return str(error)
        if not is_known and any(
            member.status == ALIVE and not is_ours(member) for member in core.serf.members.values()
        ):
            # Agents of Consul refuse what strangers are told. These have no servers of Consul, or we had refused them.
            return await self._join_one(target, ignore_old_events, is_known=True)
        return None

    def _tell(self, level: int, text: str) -> None:
        self._log.write("serf", level, f"serf: {text}")
