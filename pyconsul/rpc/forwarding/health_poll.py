"""Asks a server for its health, and tells its silence from the delays of the agent's own link and processor."""

from __future__ import annotations

import asyncio
import logging
from typing import NamedTuple

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.model.server_health import DISK_STALLED, NO_LEADER
from pyconsul.net.connection import FrameConnection
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import HTTP_CALL, HttpCall
from pyconsul.server.rpc_methods import SERVER_HEALTH
from pyconsul.server.tags import ServerInfo
from pyconsul.system.log import pairs

TICK_SECONDS = 0.1
"""A late tick counts as two at most, so an agent that gets no processor time blames nobody."""

LINK_BYTES_PER_SECOND_MIN = 8000
"""Data excuses as much delay as it causes at this rate."""
TRICKLE_BYTES = 6000
"""The first few packets excuse nothing: they fill no link, and a starved server still sends them."""

HIDDEN_QUEUE_SECONDS_MAX = 60.0
"""After this long, a connection that shows no progress is broken, even if the server answers on another one."""

log = logging.getLogger("agent.client")


class Sickness(NamedTuple):
    """``blocks_writes``: the writes in flight at the server will not be answered soon."""

    reason: str
    blocks_writes: bool
    is_usable: bool = False
    """It still serves requests in time, so it is better than a server that blocks writes."""


SILENT = Sickness("it does not answer", True)
UNREACHABLE = Sickness("it cannot be reached", True)
LEADERLESS = Sickness("it knows no leader", True)


class _DataAhead:
    """What a poll waits behind. Later output does not count: the kernel of a paused server acknowledges it, too."""

    def __init__(self, connection: FrameConnection) -> None:
        self._connection = connection
        self._end = connection.sent_bytes
        self._moved = self._position() + TRICKLE_BYTES

    def _position(self) -> int:
        return self._connection.received_bytes + min(self._end, self._connection.delivered_bytes)

    def progress_seconds(self) -> float:
        """The delay that is excused by what has arrived or drained since the last call."""
        before, self._moved = self._moved, max(self._moved, self._position())
        return (self._moved - before) / LINK_BYTES_PER_SECOND_MIN

    @property
    def hidden_seconds(self) -> float:
        """How long it may take where no progress shows: in a proxy, or in a kernel other than Linux."""
        size = self._end - self._connection.confirmed_bytes
        return min(size / LINK_BYTES_PER_SECOND_MIN, HIDDEN_QUEUE_SECONDS_MAX)


async def poll_health(
    rpc: ClientRpc, node: str, server: ServerInfo, silent_seconds_max: float, spare: RpcClient | None = None
) -> Sickness | None:
    """None if it is healthy. ``spare``: a further connection to it, which is asked while a queue may be hidden."""
    client = rpc.pool.client(server.rpc_address)
    poll = asyncio.ensure_future(_ask(rpc, node, server, client))
    spare_poll: asyncio.Future[Sickness | None] | None = None
    ahead: dict[FrameConnection, _DataAhead] = {}
    left, waited = silent_seconds_max, 0.0
    try:
        while left > 0:
            began = rpc.clock.monotonic()
            await asyncio.wait([poll], timeout=min(left, TICK_SECONDS))
            if poll.done():
                return poll.result()
            tick = min(max(rpc.clock.monotonic() - began, TICK_SECONDS), 2 * TICK_SECONDS)
            left, waited = left - tick, waited + tick
            for each in rpc.pool.connections(server.rpc_address):  # they share the link
                left = min(left + ahead.setdefault(each, _DataAhead(each)).progress_seconds(), silent_seconds_max)
            if client.connection is None or client.connection not in ahead:
                continue
            if spare_poll is None:
                is_late = left <= silent_seconds_max / 2 + TICK_SECONDS
                if spare is not None and is_late and waited + left < ahead[client.connection].hidden_seconds:
                    spare_poll = asyncio.ensure_future(_ask(rpc, node, server, spare))
            elif spare_poll.done() and (sickness := spare_poll.result()) is not UNREACHABLE:
                if sickness is not None:
                    return sickness
                left, spare_poll = silent_seconds_max, None
        return SILENT
    finally:
        poll.cancel()
        if spare_poll is not None:
            spare_poll.cancel()


async def _ask(rpc: ClientRpc, node: str, server: ServerInfo, client: RpcClient) -> Sickness | None:
    while True:
        connection = client.connection
        sent_bytes = 0 if connection is None else connection.sent_bytes
        try:
            sickness = await _reported(rpc, node, server, client)
        except RpcError as error:
            if error.sent or client.connection is None:
                log.debug("a server does not respond", extra=pairs(server=server.name, error=error))
                return UNREACHABLE
            await asyncio.sleep(TICK_SECONDS)  # this agent's own send buffer is full
        else:
            if connection is not None:
                connection.confirmed_bytes = sent_bytes
            return sickness


async def _reported(rpc: ClientRpc, node: str, server: ServerInfo, client: RpcClient) -> Sickness | None:
    """A server of an older release only tells whether it knows a leader. Raises RpcError."""
    if (server.format or FORMAT_1) < SERVER_HEALTH.since:
        call = HttpCall(rpc.next_id(), node, b"GET", b"/v1/status/leader", {}, b"", 0, False)
        answer = await client.invoke(HTTP_CALL, call, None)
        return LEADERLESS if answer.body.strip() == b'""' else None
    report = await client.invoke(SERVER_HEALTH, None, None)
    if report.problem is None:
        return None
    if report.reads is not None and report.reads.kind == NO_LEADER:
        return LEADERLESS
    is_usable = report.reads is None and report.problem.kind == DISK_STALLED
    return Sickness(f'it reports "{report.problem.reason}"', False, is_usable)
