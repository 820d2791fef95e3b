"""Keeps a client agent on a healthy server. docs/design/server-health.md, "Client agents".

The agent polls the health of each server from which it awaits something. It leaves a sick one only for a healthy one,
so that trouble at all servers moves nobody.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NamedTuple

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.model.server_health import NO_LEADER
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import HTTP_CALL, HttpCall
from pyconsul.server.rpc_methods import SERVER_HEALTH
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Random
from pyconsul.system.log import pairs

POLL_SECONDS = 0.4
POLLS_PER_SERVER_MAX = 600
"""Per second. In a larger cluster, each agent polls less often."""

PATIENCE_SECONDS_MIN, PATIENCE_SECONDS_MAX = 1.0, 8.0
"""How long a poll may take. Leaving a silent server doubles it, so that overload does not chase agents in circles."""
SETTLED_SECONDS = 60.0
"""After this long without such a move, the patience is the minimum again."""

CONFIRM_SECONDS = 0.2
"""For one more poll before leaving: an election may just have ended, or this agent may have been the slow one."""
WRITE_SECONDS = 0.8
"""How long the writes in flight may still take at a server that was left because it is silent or has no leader."""

REBALANCE_SECONDS_MIN, REBALANCE_SECONDS_MAX = 120.0, 180.0


class Sickness(NamedTuple):
    """``blocks_writes``: the writes in flight at the server will not be answered soon."""

    reason: str
    blocks_writes: bool


SILENT = Sickness("it does not answer", True)
UNREACHABLE = Sickness("it cannot be reached", True)
LEADERLESS = Sickness("it knows no leader", True)


def poll_seconds(agents: int, servers: int) -> float:
    """The interval at which each agent of a datacenter polls its server's health."""
    return max(POLL_SECONDS, agents / max(1, servers) / POLLS_PER_SERVER_MAX)


class ServerMonitor:
    """``node``: this agent's name. ``members()``: the number of agents in the datacenter."""

    def __init__(
        self, rpc: ClientRpc, node: str, members: Callable[[], int], random: Random, logger: logging.Logger
    ) -> None:
        self._rpc = rpc
        self._node = node
        self._members = members
        self._random = random
        self._logger = logger
        self._patience = PATIENCE_SECONDS_MIN
        self._settled_from = 0.0
        self._left: set[str] = set()
        """The servers that were left, and still have requests of this agent."""

    async def run(self) -> None:
        """An agent without requests polls nothing."""
        rpc, sent = self._rpc, 0
        while True:
            await asyncio.sleep(poll_seconds(self._members(), len(rpc.servers)))
            if rpc.clock.monotonic() >= self._settled_from:
                self._patience = PATIENCE_SECONDS_MIN
            used, current = rpc.addresses_in_use(), rpc.servers.current
            if current is not None and rpc.sent.total != sent:
                used.add(current.rpc_address)
            sent = rpc.sent.total
            self._left &= used
            if current is not None:
                for address in used - rpc.servers.addresses():
                    rpc.leave(address, "the server is leaving the cluster")
            if used and len(rpc.servers) > 1:
                await asyncio.gather(*(self._check(each) for each in rpc.servers if each.rpc_address in used))

    async def rebalance(self) -> None:
        """Sends new requests to a random healthy server from time to time, so that a restarted one gets clients."""
        while True:
            await asyncio.sleep(self._random.uniform(REBALANCE_SECONDS_MIN, REBALANCE_SECONDS_MAX))
            servers = list(self._rpc.servers)
            self._random.shuffle(servers)
            for server in servers:
                if await self._sickness(server, self._patience) is None:
                    self._rpc.servers.prefer(server.rpc_address)
                    break

    async def _check(self, server: ServerInfo) -> None:
        rpc, address = self._rpc, server.rpc_address
        if await self._sickness(server, self._patience) is None:
            return
        healthy = await self._first_healthy([each for each in rpc.servers if each.rpc_address != address])
        if healthy is None or (sickness := await self._sickness(server, CONFIRM_SECONDS)) is None:
            return
        rpc.servers.prefer(healthy.rpc_address)
        if address not in self._left:
            self._left.add(address)
            found = pairs(server=server.name, reason=sickness.reason, to=healthy.name)
            self._logger.warning("leaving a sick server", extra=found)
        reason = f"this agent has left the server {server.name}: {sickness.reason}"
        rpc.leave(address, reason)
        if sickness is SILENT:
            self._patience = min(2 * self._patience, PATIENCE_SECONDS_MAX)
            self._settled_from = rpc.clock.monotonic() + SETTLED_SECONDS
        if sickness.blocks_writes:
            await asyncio.sleep(WRITE_SECONDS - CONFIRM_SECONDS)
            still = await self._sickness(server, CONFIRM_SECONDS)
            if still is not None and still.blocks_writes:
                rpc.pool.drop(address, reason)

    async def _first_healthy(self, servers: list[ServerInfo]) -> ServerInfo | None:
        """Polls all at once. Of those that reply together, the earliest in the list wins."""
        polls = {asyncio.ensure_future(self._sickness(each, self._patience)): each for each in servers}
        try:
            while polls:
                await asyncio.wait(polls, return_when=asyncio.FIRST_COMPLETED)
                for poll in [each for each in polls if each.done()]:
                    server = polls.pop(poll)
                    if poll.result() is None:
                        return server
            return None
        finally:
            for poll in polls:
                poll.cancel()

    async def _sickness(self, server: ServerInfo, seconds_max: float) -> Sickness | None:
        """None if it is healthy. A server of an older release only tells whether it knows a leader."""
        client, began = self._rpc.pool.client(server.rpc_address), self._rpc.clock.monotonic()
        try:
            if (server.format or FORMAT_1) < SERVER_HEALTH.since:
                call = HttpCall(self._rpc.next_id(), self._node, b"GET", b"/v1/status/leader", {}, b"", 0, False)
                answer = await client.invoke(HTTP_CALL, call, seconds_max)
                return LEADERLESS if answer.body.strip() == b'""' else None
            report = await client.invoke(SERVER_HEALTH, None, seconds_max)
        except RpcError as error:
            self._logger.debug("a server does not respond", extra=pairs(server=server.name, error=error))
            return SILENT if self._rpc.clock.monotonic() - began >= seconds_max / 2 else UNREACHABLE
        if report.reads is not None and report.reads.kind == NO_LEADER:
            return LEADERLESS
        return None if report.problem is None else Sickness(f'it reports "{report.problem.reason}"', False)
