"""Checks VXLAN connectivity between hosts, by pings through a network that contains only the hosts."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable
from typing import cast

from pyconsul.system.clock import Clock

PORT = 4790
PING, PONG = b"pyconsul?", b"pyconsul!"


class Pinger(asyncio.DatagramProtocol):
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last_pong: dict[str, float] = {}
        self._transport: asyncio.DatagramTransport | None = None

    async def start(self, listening: socket.socket) -> None:
        await asyncio.get_running_loop().create_datagram_endpoint(lambda: self, sock=listening)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def ping(self, addresses: Iterable[str]) -> None:
        assert self._transport is not None
        for address in addresses:
            self._transport.sendto(PING, (address, PORT))

    def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
        if data == PING and self._transport is not None:
            self._transport.sendto(PONG, address)
        elif data == PONG:
            self._last_pong[address[0]] = self._clock.monotonic()

    def reached(self, within_seconds: float) -> set[str]:
        """The addresses that have answered within ``within_seconds``."""
        since = self._clock.monotonic() - within_seconds
        return {address for address, at in self._last_pong.items() if at >= since}
