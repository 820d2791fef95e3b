"""Joins a cluster: through given addresses, or through the members in the snapshot after a restart."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import PeerError
from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.exchanges import Exchanges
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.resolve import ResolvedAddress, resolve
from pyconsul.system.clock import Clock, Random

MISSING_MAX = 8
"""How many missing members a rejoin contacts after its first success. Reconnect tries the rest later."""


class Joining:
    """``enter`` returns the core, or raises CallerError if the pool has stopped. ``port``: the default port."""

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
        """Joins through members known from before the restart. Returns whether one responded.

        Usually the first push/pull lists all others. Those that it does not list are contacted too: after a restart of
        several members, each may otherwise find only one that knows as little as itself.
        """
        core = self._enter()
        known = list(core.restored_nodes.items())
        self._random.shuffle(known)
        joined, missing = False, 0
        for name, address in known:
            if joined:
                current = core.serf.members.get(name)
                if current is not None and current.status == ALIVE:
                    continue
                missing += 1
                if missing > MISSING_MAX:
                    break
            self._write_log(logging.INFO, f"Attempting re-join to previously known node: {name}: {address}")
            try:
                targets = await resolve(address, self._port)
            except PeerError:
                continue
            if await self._join_one(targets[0], ignore_old_events=False) is None:
                self._write_log(logging.INFO, f"Re-joined to previously known node: {name}: {address}")
                joined = True
        if core.restored_any and not joined:
            self._write_log(logging.WARNING, "Failed to re-join any previously known node")
        return joined

    async def _join_one(self, target: ResolvedAddress, ignore_old_events: bool) -> str | None:
        core = self._enter()
        effect = core.open_join(self._clock.monotonic(), target.packed, target.port, ignore_old_events)
        try:
            await self._exchanges.request(effect)
        except PeerError as error:
            return str(error)
        return None

    def _write_log(self, level: int, text: str) -> None:
        self._log.write("serf", level, f"serf: {text}")
