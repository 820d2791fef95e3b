"""Sends Raft messages between servers, with one outgoing connection to each peer.

Messages that cannot be sent now are dropped, because Raft retransmits. Payloads are opaque here.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from pyconsul.errors import DecodeError
from pyconsul.net.connection import FrameConnection
from pyconsul.net.dial import Dialer, dial_failure
from pyconsul.net.frames import RAFT_PROTOCOL
from pyconsul.system.log import pairs

REDIAL_SECONDS_MAX = 1.0
REDIAL_SECONDS_MIN = 0.05
QUEUE_WHILE_DIALLING_MAX = 64


class _Peer:
    """One outgoing connection with its reconnect backoff."""

    def __init__(self, transport: RaftTransport, address: str) -> None:
        self.address = address
        self._transport = transport
        self._connection: FrameConnection | None = None
        self._dialling: asyncio.Task[None] | None = None
        self._queued: list[bytes] = []
        self._backoff = REDIAL_SECONDS_MIN
        self._not_before = 0.0

    def send(self, payload: bytes) -> None:
        connection = self._connection
        if connection is not None:
            connection.send(payload)
            return
        loop = asyncio.get_running_loop()
        if self._dialling is None:
            if loop.time() < self._not_before:
                return
            self._dialling = loop.create_task(self._dial())
        if len(self._queued) < QUEUE_WHILE_DIALLING_MAX:
            self._queued.append(payload)

    async def _dial(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            connection = await self._transport.dialer.dial(self.address, RAFT_PROTOCOL, self._unexpected, self._closed)
        except Exception as error:
            self._dialling = None
            self._queued.clear()
            self._not_before = loop.time() + self._backoff
            self._backoff = min(2 * self._backoff, REDIAL_SECONDS_MAX)
            self._transport.unreachable(self.address, str(dial_failure(self.address, error)))
            return
        self._dialling = None
        self._connection = connection
        self._backoff = REDIAL_SECONDS_MIN
        self._transport.reachable(self.address)
        queued, self._queued = self._queued, []
        for payload in queued:
            connection.send(payload)

    def _unexpected(self, connection: FrameConnection, payloads: list[bytes]) -> None:
        raise DecodeError("unexpected response on a one-way connection")

    def _closed(self, connection: FrameConnection, reason: str) -> None:
        if connection is self._connection:
            self._connection = None
            self._transport.on_lost(self.address)

    def close(self) -> None:
        if self._dialling is not None:
            self._dialling.cancel()
            self._dialling = None
        if self._connection is not None:
            self._connection.close()


class RaftTransport:
    """Sends payloads to addresses and passes received ones to ``on_payloads`` (which raises DecodeError for bad ones).

    ``on_lost(address)``: a connection broke or could not be made, so messages in flight are probably lost.
    """

    def __init__(
        self, logger: logging.Logger, on_payloads: Callable[[list[bytes]], None], dialer: Dialer | None = None
    ) -> None:
        self.dialer = dialer or Dialer()
        self._logger = logger
        self._on_payloads = on_payloads
        self._peers: dict[str, _Peer] = {}
        self._unreachable: set[str] = set()
        self._hosts: set[str] = set()
        self._closed = False
        self.on_lost: Callable[[str], None] = _ignore

    def send(self, address: str, payload: bytes) -> None:
        if self._closed:  # the last disk writes finish after the close, and still send messages
            return
        peer = self._peers.get(address)
        if peer is None:
            peer = self._peers[address] = _Peer(self, address)
        peer.send(payload)

    def keep_only(self, addresses: set[str]) -> None:
        """Closes connections to all other peers."""
        self._hosts = {address.rpartition(":")[0].strip("[]") for address in addresses}
        self._close_except(addresses)

    def redial(self) -> None:
        """Closes all connections; the next message opens a new one."""
        self._close_except(set())

    def is_peer_host(self, host: str) -> bool:
        return host in self._hosts

    def _close_except(self, addresses: set[str]) -> None:
        for address in [each for each in self._peers if each not in addresses]:
            self._peers.pop(address).close()
            self._unreachable.discard(address)

    def accept(self) -> FrameConnection:
        """The protocol factory for the Listener."""
        return FrameConnection(lambda _, payloads: self._on_payloads(payloads), self._incoming_closed)

    def _incoming_closed(self, connection: FrameConnection, reason: str) -> None:
        if reason not in ("EOF", "closed here"):
            self._logger.debug("raft connection closed", extra=pairs(peer=connection.peer, reason=reason))

    def unreachable(self, address: str, why: str) -> None:
        self.on_lost(address)
        if address not in self._unreachable:
            self._unreachable.add(address)
            self._logger.warning("failed to reach raft peer", extra=pairs(peer=address, error=why))

    def reachable(self, address: str) -> None:
        if address in self._unreachable:
            self._unreachable.discard(address)
            self._logger.info("raft peer is reachable again", extra=pairs(peer=address))

    def close(self) -> None:
        self._closed = True
        for peer in self._peers.values():
            peer.close()
        self._peers.clear()


def _ignore(address: str) -> None:
    """Placeholder until the owner sets its callback."""
