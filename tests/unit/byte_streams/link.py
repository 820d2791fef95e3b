"""Connections in memory that deliver chosen chunks at a chosen rate. They need ``pytest.mark.virtual_time``."""

import asyncio
import io
import math
from collections import deque
from collections.abc import Callable
from contextlib import AsyncExitStack
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.https_port import Files

Split = Callable[[bytes], list[bytes]]
HOST, PORT, ADDRESS = "127.0.0.1", 1, "127.0.0.1:1"
"""Never dialled: the link takes the place of the event loop's connections."""
HIGH_WATER_BYTES, LOW_WATER_BYTES = 4096, 1024
FAST = 1e9
NO_SOCKET = SimpleNamespace(family=None, fileno=lambda: -1, setsockopt=lambda *option: None)


def every(size: int) -> Split:
    return lambda data: [data[at : at + size] for at in range(0, len(data), size)]


def at_offsets(*offsets: int) -> Split:
    bounds = list(zip((0, *offsets), (*offsets, None), strict=True))
    return lambda data: [chunk for begin, end in bounds if (chunk := data[begin:end])]


class Link(AsyncExitStack):
    """Splits each flight: all that one side has written before its peer gets a turn. ``longest``: of those, in bytes.

    ``rate``: bytes per second. If it is finite, the peer does all it can with a chunk before the next arrives.
    """

    def __init__(self, split: Split, certificates: Files, rate: float = FAST) -> None:
        super().__init__()
        self._split, self.certificates, self.rate = split, certificates, rate
        self.longest = 0
        self.patch = self.enter_context(pytest.MonkeyPatch.context()).setattr
        self.tasks: list[asyncio.Task[None]] = []
        self.push_async_callback(self._raise_failures)

    async def _raise_failures(self) -> None:
        for task in self.tasks:
            if not task.cancel():
                task.result()
        await asyncio.gather(*self.tasks, return_exceptions=True)

    def split(self, data: bytes) -> list[bytes]:
        self.longest = max(self.longest, len(data))
        return self._split(data)

    def listen(self, server: Callable[[], asyncio.Protocol]) -> None:
        """Every connection that the event loop is asked for leads to this server."""

        async def connect(client: Callable[[], asyncio.Protocol], *where: Any, **options: Any) -> tuple[LinkEnd, Any]:
            near, far = LinkEnd(self, client()), LinkEnd(self, server())
            near.peer, far.peer = far, near
            for end in far, near:
                self.callback(end.abort)
                end.protocol.connection_made(end)
            return near, near.protocol

        for name in "create_connection", "create_unix_connection":
            self.patch(asyncio.get_running_loop(), name, connect)

    def respond(self, *responses: bytes) -> None:
        """Listens with a server that sends one of these on each connection, and then the end of the stream."""
        left = deque(responses)
        self.listen(lambda: _Canned(left.popleft()))

    async def open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection(HOST, PORT)
        self.callback(writer.close)
        return reader, writer


class _Canned(asyncio.Protocol):
    def __init__(self, response: bytes) -> None:
        self._response = response

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._transport.write(self._response)
        self._transport.write_eof()
        self._response = b""


class LinkEnd(asyncio.Transport):
    """It has no kernel buffer: ``abort`` loses all that the peer has not read."""

    def __init__(self, link: Link, protocol: Any) -> None:
        super().__init__({"peername": (HOST, PORT), "sockname": (HOST, PORT), "socket": NO_SOCKET})
        self.protocol, self._link = protocol, link
        self.peer: LinkEnd
        self._flight = bytearray()
        self._unsent = 0
        self._full = self._eof = self._eof_sent = self._closing = self._lost = False
        self._has_work, self._reads = asyncio.Event(), asyncio.Event()
        self.pause_reading, self.resume_reading = self._reads.clear, self._reads.set
        self.resume_reading()
        link.tasks.append(asyncio.create_task(self._deliver()))

    async def _deliver(self) -> None:
        while await self._has_work.wait():
            self._has_work.clear()
            flight, self._flight = bytes(self._flight), bytearray()
            for chunk in self._link.split(flight):
                await asyncio.sleep(len(chunk) / self._link.rate)
                await self.peer._reads.wait()
                if self._lost:
                    break
                if not self.peer._closing:
                    self.peer.protocol.data_received(chunk)
                self._unsent -= len(chunk)
                if self._full and self._unsent <= LOW_WATER_BYTES:
                    self._full = False
                    self.protocol.resume_writing()
            if self._eof and not self._flight:
                if not self._eof_sent and not self.peer._closing and not self.peer.protocol.eof_received():
                    self.peer.close()
                self._eof_sent = True
                if self._closing:
                    self.abort()

    def write(self, data: Any) -> None:
        self._flight += data
        self._unsent += len(data)
        self._has_work.set()
        if self._unsent > HIGH_WATER_BYTES and not self._full:
            self._full = True
            self.protocol.pause_writing()

    def write_eof(self) -> None:
        self._eof = True
        self._has_work.set()

    def close(self) -> None:
        self._closing = True
        self.write_eof()

    def abort(self) -> None:
        if not self._lost:
            self._lost = True
            self.close()
            asyncio.get_running_loop().call_soon(self.protocol.connection_lost, None)

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def is_closing(self) -> bool:
        return self._closing

    def can_write_eof(self) -> bool:
        return True

    def get_write_buffer_size(self) -> int:
        return self._unsent

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """The small ones stay."""


class BlockingSocket(io.RawIOBase):
    """Receives the chunks of ``data``. As in Python's own, the timeout limits a whole ``sendall``."""

    def __init__(self, link: Link, data: bytes) -> None:
        self._chunks, self._rate = deque(link.split(data)), link.rate
        self._timeout: float | None = None
        self.sent = bytearray()

    def recv(self, size: int) -> bytes:
        chunk = self._chunks.popleft() if self._chunks else b""
        if len(chunk) > size:
            self._chunks.appendleft(chunk[size:])
        return chunk[:size]

    read = recv

    def gettimeout(self) -> float | None:
        return self._timeout

    def settimeout(self, seconds: float | None) -> None:
        self._timeout = seconds

    def sendall(self, data: bytes) -> None:
        if len(data) / self._rate > (self._timeout or math.inf):
            raise TimeoutError
        self.sent += data
