"""Checks which hosts are alive, with UDP pings that their plugins answer.

The pings travel through a VXLAN network that contains only the hosts.
"""

import asyncio
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import cast

import msgspec

from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.names import Holder
from pyconsul.system.clock import Clock

PORT = 4790
PING, PONG = b"pyconsul?", b"pyconsul!"
WHO, NAME = b"pyconsul-who?", b"pyconsul-name="
"""The request for a host's node name, and the prefix of the response."""
HOLDERS = b"pyconsul-holders="
"""The prefix of a datagram that lists the sender's containers."""
HOLDERS_MAX = 20
"""The maximum number of ``Holder`` entries in one datagram."""
RETRY_SECONDS = 1.0
"""The interval of the pings to a host that does not answer."""
FRESH_SECONDS = 4.5
"""A host gets no ping for this long after its answer."""
SILENT_SECONDS = 12.0
"""A host that has answered no ping for this long counts as unreachable. A restart of its plugin takes less."""


class Pongs:
    """The time of each host's last answer to a ping, by the host's address."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last: dict[str, float] = {}

    def record(self, address: str) -> None:
        self._last[address] = self._clock.monotonic()

    def answers(self, address: str, within_seconds: float = SILENT_SECONDS) -> bool:
        at = self._last.get(address)
        return at is not None and at >= self._clock.monotonic() - within_seconds


class Pinger(asyncio.DatagramProtocol):
    """The UDP endpoint that pings other hosts' plugins, answers their pings, and records their answers in ``pongs``.

    ``on_holders`` gets the lists of containers that other hosts send.
    """

    def __init__(self, identity: Identity, pongs: Pongs, on_holders: Callable[[list[Holder]], None]) -> None:
        self._identity = identity
        self._pongs = pongs
        self._on_holders = on_holders
        self._names: dict[str, str] = {}
        self._transport: asyncio.DatagramTransport | None = None

    async def start(self, listening: socket.socket) -> None:
        await asyncio.get_running_loop().create_datagram_endpoint(lambda: self, sock=listening)

    def stop(self) -> None:
        if self._transport is not None:
            self._transport.close()
            self._transport = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def ping(self, addresses: Iterable[str]) -> None:
        """Pings each of the addresses that has not answered recently. Call it every RETRY_SECONDS."""
        for address in addresses:
            if not self._pongs.answers(address, FRESH_SECONDS):
                self._send(PING, address)

    def ask_name(self, address: str) -> None:
        self._names[address] = ""
        self._send(WHO, address)

    def send_holders(self, address: str, holders: Sequence[Holder]) -> None:
        for start in range(0, len(holders), HOLDERS_MAX):
            self._send(HOLDERS + msgspec.msgpack.encode(holders[start : start + HOLDERS_MAX]), address)

    def _send(self, data: bytes, address: str) -> None:
        if self._transport is not None:
            self._transport.sendto(data, (address, PORT))

    def has_other_name(self, address: str) -> bool:
        """Returns whether the host at this address has answered the last ``ask_name`` with another name than ours."""
        return self._names.get(address, "") not in ("", self._identity.name)

    def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
        if data == PING and self._transport is not None:
            self._transport.sendto(PONG, address)
        elif data == PONG:
            self._pongs.record(address[0])
        elif data == WHO and self._transport is not None:
            self._transport.sendto(NAME + self._identity.name.encode(), address)
        elif data.startswith(NAME) and address[0] in self._names:
            self._names[address[0]] = data.removeprefix(NAME).decode("utf-8", "replace")
        elif data.startswith(HOLDERS):
            with suppress(ValueError, msgspec.MsgspecError):  # A malformed list is ignored, like any unknown datagram.
                self._on_holders(msgspec.msgpack.decode(data.removeprefix(HOLDERS), type=list[Holder]))
