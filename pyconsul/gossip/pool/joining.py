"""Joins a cluster: through given addresses, or through the members in the snapshot after a restart."""

import ipaddress
import logging
import socket
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import PeerError
from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.config import GossipConfig
from pyconsul.gossip.pool.exchanges import Exchanges
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.resolve import ResolvedAddress, resolve
from pyconsul.gossip.reconnect import ReconnectTarget
from pyconsul.system.clock import Clock, Random

MISSING_MAX = 8
"""How many missing members a rejoin contacts after its first success. Reconnect tries the rest later."""


class Joining:
    """The join and rejoin operations of a pool.

    ``enter`` returns the core, or raises CallerError if the pool has stopped. ``port`` is this member's gossip port.
    """

    def __init__(
        self,
        enter: Callable[[], GossipCore],
        exchanges: Exchanges,
        config: GossipConfig,
        port: int,
        clock: Clock,
        random: Random,
        log: PoolLog,
    ) -> None:
        self._enter = enter
        self._exchanges = exchanges
        self._config = config
        self._port = port
        self._clock = clock
        self._random = random
        self._log = log

    async def join(self, addresses: Sequence[str]) -> tuple[int, list[str]]:
        """Joins through each address. Returns the number of successes, and errors for those that found nobody."""
        joined = 0
        errors: list[str] = []
        for address in addresses:
            try:
                targets = await resolve(address, 0)
            except PeerError as error:
                errors.append(f"Failed to resolve {address}: {error}")
                continue
            for target in targets:
                has_joined, failures = await self._join_host(target)
                joined += has_joined
                errors += failures
        return joined, errors

    async def _join_host(self, target: ResolvedAddress) -> tuple[bool, list[str]]:
        """Joins through one IP address. Returns whether that succeeded, and the error messages.

        If the address has no port, this member's own port is tried, and then the default one. The search continues if
        the agent reaches itself: it often has an unusual port because a server on its host has the default one.
        """
        ports = [target.port] if target.port else [self._port, self._config.default_port or self._port]
        joined, errors = False, []
        for port in dict.fromkeys(ports):
            error = await self._join_one(replace(target, port=port), ignore_old_events=True)
            if error is not None:
                errors.append(f"Failed to join {join_host_port(target.host, port)}: {error}")
            elif port == ports[-1] or not self._is_own(target.host):
                if port != ports[0]:
                    found = join_host_port(target.host, port)
                    self._write_log(logging.WARNING, f"Joined {found}: no other agent answers at port {ports[0]}")
                return True, []
            else:
                joined = True
        return joined, errors

    def _is_own(self, host: str) -> bool:
        bound = self._config.bind_address
        return host in (bound, self._config.advertise_address) or (bound in ("0.0.0.0", "::") and _is_local(host))

    async def rejoin(self) -> bool:
        """Joins through members known from before the restart. Returns whether one responded.

        Usually the first push/pull lists all others. Up to ``MISSING_MAX`` that it does not list are contacted too:
        after a restart of several members, each may otherwise find only one that knows as little as itself.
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

    async def seek(self, target: ReconnectTarget) -> None:
        """Joins through a former member, if an agent at its address has its name."""
        if await self._exchanges.look_up((target.address, target.port), target.name) is not None:
            effect = self._enter().open_join(self._clock.monotonic(), target.address, target.port, False)
            await self._exchanges.try_request(effect)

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


def _is_local(host: str) -> bool:
    """Returns whether the IP address belongs to this host, without sending anything.

    A local address is also the source address of the route to it.
    """
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((host, 1))
            source = ipaddress.ip_address(probe.getsockname()[0])
    except OSError:
        return False
    return source.is_loopback or source == ipaddress.ip_address(host)
