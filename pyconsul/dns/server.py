"""The DNS listeners, over UDP and TCP.

The event loop reads a limited number of datagrams in each iteration, so a flood cannot delay Raft's heartbeats.
"""

import asyncio
import logging
import math
import socket
from contextlib import suppress
from typing import Any, Protocol, cast

from pyconsul.dns import wildcard_udp, wire
from pyconsul.dns.backend import DnsBackend
from pyconsul.dns.responder import DnsMetrics, Responder, Send
from pyconsul.dns.settings import DnsSettings
from pyconsul.errors import DecodeError
from pyconsul.net.admission import NO_DESCRIPTORS, ClientLimit, RefusalLog, accepting, address_of, are_descriptors_short
from pyconsul.net.stream import bind_tcp
from pyconsul.net.udp import bind_udp
from pyconsul.system.clock import Clock, Random
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Metrics

CONNECTIONS_MAX = 100
IDLE_SECONDS = 10.0
"""A connection has to send its next complete question within this time."""
PIPELINED_MAX = 64
"""The maximum number of unanswered queries per TCP connection. At this limit, the connection pauses reading."""
LARGE_ANSWERS_MAX = 1000
"""The maximum number of UDP responses above 512 bytes per second and client address.

This limits amplification attacks with spoofed source addresses.
"""
LARGE_ANSWER_BYTES = 4096
"""The unit of the rate limit: a response counts as its size divided by this number, rounded up."""
BUSY_COUNT_MAX = 64
"""How many units of ``LARGE_ANSWER_BYTES`` a busy client may receive each second in responses of unrestricted size.

A client is busy if it needed its whole rate limit in the previous second. These responses show whether it still does.
"""
SEND_BUFFER_BYTES = 1024 * 1024
"""The size of a UDP socket's send buffer, which has to hold a burst of large responses.

With the default size, macOS sends no datagram above 9,216 bytes at all.
"""


class DnsHandler(Protocol):
    """The interface through which a listener gets DNS messages answered. ``Responder`` is one implementation."""

    def respond(self, message: bytes, over_tcp: bool, send: Send, client: str, size_max: int, /) -> None: ...

    async def stop(self) -> None: ...


class DnsListener:
    """Receives DNS queries on any number of UDP and TCP sockets, and passes them to ``responder``.

    ``connections_max`` limits the TCP connections per client address.
    """

    def __init__(
        self, responder: DnsHandler, clock: Clock, logger: logging.Logger, connections_max: int = CONNECTIONS_MAX
    ) -> None:
        self.answers = responder
        self.clients = ClientLimit(connections_max)
        self.refusals = RefusalLog(logger, "DNS connection refused")
        self.connections: set[_Connection] = set()
        self.large_answers = ResponseRateLimit(clock)
        self.time_slices = TimeSlices(clock)
        """Limits how long all TCP connections together occupy the event loop. Each may pipeline thousands of
        queries.
        """
        self._servers: list[asyncio.Server] = []
        self._transports: list[asyncio.DatagramTransport] = []

    async def serve_tcp(self, **where: Any) -> asyncio.Server:
        """Starts accepting TCP connections. ``where`` is passed to ``loop.create_server``, which may raise OSError."""
        server = await asyncio.get_running_loop().create_server(accepting(lambda: _Connection(self)), **where)
        self._servers.append(server)
        return server

    async def serve_udp(self, sock: socket.socket) -> None:
        """Starts answering queries on a UDP socket that is already bound."""
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: _Datagrams(self), sock=sock)
        self._transports.append(transport)

    async def stop(self) -> None:
        for server in self._servers:
            server.close()
        for transport in self._transports:
            transport.close()
        for connection in list(self.connections):
            connection.transport.abort()
        await self.answers.stop()


class DnsServer(DnsListener):
    """The agent's DNS server, which answers queries about the catalog."""

    def __init__(
        self,
        directory: DnsBackend,
        clock: Clock,
        random: Random,
        logger: logging.Logger,
        times: DnsMetrics | None = None,
    ) -> None:
        self.responder = Responder(directory, random, logger, times or DnsMetrics(Metrics(), "", clock.monotonic))
        super().__init__(self.responder, clock, logger)

    def configure(self, settings: DnsSettings) -> None:
        self.responder.settings = settings

    async def start_tcp(self, host: str, port: int) -> int:
        """Listens on a TCP port, or a free one if ``port`` is 0, and returns the port. Raises OSError on failure."""
        server = await self.serve_tcp(sock=bind_tcp(host, port, one_family=True))
        return int(server.sockets[0].getsockname()[1])

    async def start_udp(self, host: str, port: int) -> None:
        """Binds a UDP port and starts answering queries on it. Raises OSError on failure."""
        sock = bind_udp(host, port, one_family=True)
        with suppress(OSError):  # Some systems reject a size above their limit. The default size then stays.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        if host in wildcard_udp.ANY and wildcard_udp.IS_SUPPORTED:
            self._transports.append(wildcard_udp.WildcardTransport(sock, _Datagrams(self)))
        else:
            await self.serve_udp(sock)


class _Usage:
    """Counters of the large UDP responses sent to one client address in one second.

    ``answers`` is the number of responses. ``count`` is their total size and ``largest`` the size of the largest, both
    in units of ``LARGE_ANSWER_BYTES``.
    """

    answers = count = largest = 0


class ResponseRateLimit:
    """Limits the rate of large UDP responses per client address. Beyond the limit, responses are cut to 512 bytes.

    An address is "busy" if its responses of the previous second, at their full size, would have reached the limit. Most
    of its responses are then capped at ``LARGE_ANSWER_BYTES``, so that a few huge ones do not use up the whole
    allowance.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._second = 0
        self._usage: dict[str, _Usage] = {}
        self._busy: set[str] = set()

    def size_max(self, address: str) -> int:
        """Returns the maximum size in bytes of the next response to ``address``."""
        if self._usage and int(self._clock.monotonic()) != self._second:
            self._busy = {each for each, usage in self._usage.items() if self._is_busy(each, usage)}
            self._usage.clear()
        usage = self._usage.get(address)
        if usage is None or usage.count < (BUSY_COUNT_MAX if address in self._busy else LARGE_ANSWERS_MAX):
            return wire.MESSAGE_MAX
        if usage.count < LARGE_ANSWERS_MAX:
            return LARGE_ANSWER_BYTES
        limit_reached("dns.large_answers", LARGE_ANSWERS_MAX, f"answers to {address} are truncated for this second")
        return wire.PLAIN_MAX

    def _is_busy(self, address: str, usage: _Usage) -> bool:
        return (usage.answers * usage.largest if address in self._busy else usage.count) >= LARGE_ANSWERS_MAX

    def count(self, address: str, size: int) -> None:
        if not self._usage:
            if (second := int(self._clock.monotonic())) > self._second + 1:
                self._busy.clear()
            self._second = second
        usage, count = self._usage.setdefault(address, _Usage()), math.ceil(size / LARGE_ANSWER_BYTES)
        usage.answers, usage.count, usage.largest = usage.answers + 1, usage.count + count, max(usage.largest, count)


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, server: DnsListener) -> None:
        self._respond = server.answers.respond
        self._large = server.large_answers
        self._transport: asyncio.DatagramTransport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        def send(answer: bytes) -> None:
            if len(answer) > wire.PLAIN_MAX:
                if len(answer) > LARGE_ANSWER_BYTES and self._large.size_max(addr[0]) == wire.PLAIN_MAX:
                    # The limit was reached while the question waited for a server or a recursor.
                    answer = wire.write_rcode(wire.read_question(data), wire.TRUNCATED)
                else:
                    self._large.count(addr[0], len(answer))
            if not self._transport.is_closing():
                self._transport.sendto(answer, addr)

        try:
            self._respond(data, False, send, addr[0], self._large.size_max(addr[0]))
        except DecodeError:
            return  # The datagram is not a query, and answering it could start a packet loop.


class _Connection(asyncio.Protocol):
    """DNS over TCP: each message has a length prefix. Answers are sent as they become ready, in any order."""

    def __init__(self, server: DnsListener) -> None:
        self.transport: asyncio.Transport
        self._server = server
        self._data = b""
        self._at = 0
        """Where in ``_data`` the next question begins."""
        self._pending = 0
        self._write_paused = self._yielded = self._half_closed = False
        self._address = ""
        self._counted = False
        self._timer: asyncio.TimerHandle

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the interface of asyncio's, but are not subclasses.
        self.transport = cast(asyncio.Transport, transport)
        self._server.connections.add(self)
        self._address = address_of(transport)
        self._counted = self._server.clients.enter(self._address)
        self._timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self.transport.abort)
        if are_descriptors_short(transport):
            self._reject(NO_DESCRIPTORS)
        elif not self._counted:
            self._reject("too many connections of one address")

    def _reject(self, why: str) -> None:
        self._server.refusals.log(self.transport, why)
        self.transport.abort()

    def data_received(self, data: bytes) -> None:
        self._data, self._at = self._data[self._at :] + data, 0
        self._process()

    def eof_received(self) -> bool:
        """Handles the client's half-close, keeping the connection open until its queries are answered."""
        self._half_closed = True
        self._process()
        return True

    def _process(self) -> None:
        """Answers the complete questions in the buffer, until backpressure or the end of the time slice stops it."""
        time_slices = self._server.time_slices
        while not self._yielded and (end := self._end_of_next()):
            if time_slices.is_over():
                self._yielded = True
                time_slices.later(self._resume_in_slice)
            elif not self._answer_next(end):
                return
        if self._half_closed:
            if not (self._pending or self._write_paused or self._yielded):
                self.transport.close()
        elif self._pending >= PIPELINED_MAX or self._write_paused or self._yielded:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()

    def _resume_in_slice(self) -> None:
        self._yielded = False
        end = self._end_of_next()
        if not self.transport.is_closing() and (not end or self._answer_next(end)):
            self._process()

    def _end_of_next(self) -> int:
        """Returns the buffer offset at which the next query ends, or 0 if no query can be answered yet."""
        if self._pending >= PIPELINED_MAX or self._write_paused or len(self._data) < self._at + 2:
            return 0
        end = self._at + 2 + int.from_bytes(self._data[self._at : self._at + 2], "big")
        return end if end <= len(self._data) else 0

    def _answer_next(self, end: int) -> bool:
        """Passes the next buffered message, which ends at offset ``end``, to the responder.

        If the message is not a query, it closes the connection and returns False.
        """
        message, self._at = self._data[self._at + 2 : end], end
        self._pending += 1
        self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self.transport.abort)
        try:
            self._server.answers.respond(message, True, self._send, self._address, wire.MESSAGE_MAX)
        except DecodeError:
            self.transport.abort()
            return False
        return True

    def _send(self, answer: bytes) -> None:
        was_full = self._pending >= PIPELINED_MAX
        self._pending -= 1
        if not self.transport.is_closing():
            self.transport.write(len(answer).to_bytes(2, "big") + answer)
            if was_full or self._half_closed:
                asyncio.get_running_loop().call_soon(self._resume)

    def pause_writing(self) -> None:
        self._write_paused = True

    def resume_writing(self) -> None:
        self._write_paused = False
        self._resume()

    def _resume(self) -> None:
        if not self.transport.is_closing():
            self._process()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._server.connections.discard(self)
        if self._counted:
            self._server.clients.leave(self._address)
