"""Forwards questions about names outside the zone to upstream DNS servers, the recursors."""

import asyncio

from pyconsul.codec.host_port import split_host_port
from pyconsul.dns import wire
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.wire import Record
from pyconsul.errors import DecodeError, detached
from pyconsul.net.resolver import try_addresses
from pyconsul.net.stream import close
from pyconsul.system.clock import Random
from pyconsul.system.limits import limit_reached

ANSWERED = (wire.NOERROR, wire.NXDOMAIN)
IN_FLIGHT_MAX = 1000
"""The maximum number of concurrent queries to recursors, so that a flood cannot exhaust the file descriptors."""


class Recursors:
    """Tries the recursors in turn until one answers, each with a new source port and a random message ID."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._in_flight = 0

    async def ask(self, settings: DnsSettings, message: bytes, over_tcp: bool) -> bytes | None:
        """Forwards a message. Returns the answer unchanged except for its ID; None if no recursor answers."""
        if self._in_flight >= IN_FLIGHT_MAX:
            limit_reached("dns.recursor_queries", IN_FLIGHT_MAX, "further queries for other domains fail")
            return None
        self._in_flight += 1
        try:
            for recursor in _in_order(settings, self._random):
                message_id = self._random.getrandbits(16).to_bytes(2, "big")
                try:
                    async with asyncio.timeout(settings.recursor_timeout):
                        ask = _exchange_tcp if over_tcp else _exchange_udp
                        answer = await ask(*split_host_port(recursor), message_id + message[2:])
                except OSError, TimeoutError, asyncio.IncompleteReadError:
                    continue
                if len(answer) >= wire.HEADER_BYTES and answer[3] & 0xF in ANSWERED:
                    return message[:2] + answer[2:]
        finally:
            self._in_flight -= 1
        return None

    async def resolve(self, settings: DnsSettings, name: str, family: int) -> list[Record]:
        """Asks the recursors for a name's CNAME and address records. ``family`` is the record type, A or AAAA."""
        try:
            answer = await self.ask(settings, wire.write_question(name, family), False)
            return [] if answer is None else wire.read_records(answer)
        except DecodeError:
            return []  # The name is invalid, or the response is malformed.


def _in_order(settings: DnsSettings, random: Random) -> list[str]:
    recursors = list(settings.recursors)
    if settings.random_recursor:
        random.shuffle(recursors)
    return recursors


class _Exchange(asyncio.DatagramProtocol):
    """A UDP protocol that waits for a recursor's response to the query ``message``.

    The socket is connected, so the kernel drops datagrams from other senders.
    """

    def __init__(self, message: bytes) -> None:
        self.answer: asyncio.Future[bytes | Exception] = asyncio.get_running_loop().create_future()
        self._message = message

    def datagram_received(self, data: bytes, addr: object) -> None:
        if wire.is_answer(data, self._message) and not self.answer.done():
            self.answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.answer.done():
            self.answer.set_result(exc)


async def _exchange_udp(host: str, port: int, message: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    transport, exchange = await try_addresses(
        host, lambda address: loop.create_datagram_endpoint(lambda: _Exchange(message), remote_addr=(address, port))
    )
    try:
        transport.sendto(message)
        if isinstance(answer := await exchange.answer, Exception):
            raise detached(answer)
        return answer
    finally:
        transport.close()


async def _exchange_tcp(host: str, port: int, message: bytes) -> bytes:
    reader, writer = await try_addresses(host, lambda address: asyncio.open_connection(address, port))
    try:
        writer.write(len(message).to_bytes(2, "big") + message)
        return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    finally:
        await close(writer)
