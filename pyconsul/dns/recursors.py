"""Asks other DNS servers, the recursors, about names that are not in the zone."""

from __future__ import annotations

import asyncio

from pyconsul.codec.host_port import split_host_port
from pyconsul.dns import wire
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.wire import Record
from pyconsul.errors import DecodeError
from pyconsul.system.clock import Random

ANSWERED = (wire.NOERROR, wire.NXDOMAIN)
ASKED_MAX = 1000
"""Questions at a time: a flood of them must not take all file descriptors."""


class Recursors:
    """Asks one after the other until one knows, each from a port and with a number of its own."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._asked = 0

    async def ask(self, settings: DnsSettings, message: bytes, over_tcp: bool) -> bytes | None:
        """The answer to a whole question, as it came but for its number; None if nobody knows."""
        if self._asked >= ASKED_MAX:
            return None
        self._asked += 1
        try:
            for recursor in _in_order(settings, self._random):
                number = self._random.getrandbits(16).to_bytes(2, "big")
                try:
                    async with asyncio.timeout(settings.recursor_timeout):
                        ask = _ask_tcp if over_tcp else _ask_udp
                        answer = await ask(*split_host_port(recursor), number + message[2:])
                except (OSError, TimeoutError, asyncio.IncompleteReadError):
                    continue
                if len(answer) >= wire.HEAD_BYTES and answer[3] & 0xF in ANSWERED:
                    return message[:2] + answer[2:]
        finally:
            self._asked -= 1
        return None

    async def resolve(self, settings: DnsSettings, name: str, family: int) -> list[Record]:
        """The aliases and addresses of a name. ``family``: A or AAAA."""
        try:
            answer = await self.ask(settings, wire.write_question(name, family), False)
            return [] if answer is None else wire.read_records(answer)
        except DecodeError:
            return []  # a name that DNS cannot say, or an answer that says nothing


def _in_order(settings: DnsSettings, random: Random) -> list[str]:
    recursors = list(settings.recursors)
    if settings.random_recursor:
        random.shuffle(recursors)
    return recursors


class _Exchange(asyncio.DatagramProtocol):
    """Waits for the answer to ``message``. The system drops what comes from others than the recursor."""

    def __init__(self, message: bytes) -> None:
        self.answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._message = message

    def datagram_received(self, data: bytes, addr: object) -> None:
        if wire.is_answer(data, self._message) and not self.answer.done():
            self.answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(exc)


async def _ask_udp(host: str, port: int, message: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    transport, exchange = await loop.create_datagram_endpoint(lambda: _Exchange(message), remote_addr=(host, port))
    try:
        transport.sendto(message)
        return await exchange.answer
    finally:
        transport.close()


async def _ask_tcp(host: str, port: int, message: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(host, port)
    try:
        writer.write(len(message).to_bytes(2, "big") + message)
        return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    finally:
        writer.close()
