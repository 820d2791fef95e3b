"""A connection on which a client agent of Consul takes a snapshot, or restores one.

It sends one value with what it wants, then the archive, if there is one, and ends its half. The answer
is one value, too, and the archive that was asked for.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress
from typing import cast

from pyconsul.api.own_requests import response_of
from pyconsul.errors import DecodeError
from pyconsul.net.connection import SILENT_SECONDS_MAX
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.silence import keep_alive
from pyconsul.rpc.consul.endpoints import Asked, Endpoints, error_of, has_value, told_by
from pyconsul.rpc.consul.methods.mappings import read_options
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import ValueReader, pack
from pyconsul.system.tasks import Tasks
from pyconsul.system.time_slices import Turns

REQUEST_BYTES_MAX = 65_536
REFUSED_SECONDS_MAX = 10.0
"""For the rest of an archive that nobody wants."""
AHEAD_BYTES = 1024 * 1024
"""So much of an archive is read before it is needed."""

SAVE, RESTORE = 0, 1


class SnapshotConnection(asyncio.Protocol):
    """The accepting end."""

    def __init__(self, endpoints: Endpoints, turns: Turns) -> None:
        self.answers = True
        self.from_server = True
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        self._endpoints = endpoints
        self._turns = turns
        self._request: ValueReader | None = ValueReader(REQUEST_BYTES_MAX)
        self._archive: deque[bytes] = deque()
        self._archive_bytes = 0
        self._came = asyncio.Event()
        self._eof = False
        self._writable = asyncio.Event()
        self._writable.set()
        self._tasks = Tasks()
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are no subclasses of asyncio's, only their equals.
        self._transport = cast(asyncio.Transport, transport)
        sock = transport.get_extra_info("socket")
        if sock is not None:
            with suppress(OSError):
                keep_alive(sock, SILENT_SECONDS_MAX)

    @property
    def unfinished(self) -> tuple[int, int]:
        """Only of the request: who sends an archive may take its time."""
        return 0, 0 if self._request is None else self._request.waiting_bytes

    @property
    def unsent_bytes(self) -> int:
        return self._transport.get_write_buffer_size()

    def data_received(self, data: bytes) -> None:
        if self._request is None:
            self._keep(data)
            return
        self._request.feed(data)
        try:
            if not self._request.is_complete():
                return
            (value,) = self._request.take()
            given = Argument(value)
            operation = given.number("Op")
            asked = {
                SAVE: Asked("GET /v1/snapshot", options=read_options(given)),
                RESTORE: Asked("PUT /v1/snapshot", query=(("stale", ""),) if given.flag("AllowStale") else ()),
            }.get(operation)
            if asked is None:
                raise DecodeError(f"unrecognized snapshot op {operation}")
        except DecodeError as error:
            self._transport.write(pack({"Error": str(error)}))
            self._transport.close()
            return
        rest, self._request = self._request.rest(), None
        self._keep(rest)
        self._tasks.start(self._answer(asked, given.data("Token"), given.data("Datacenter")))

    def _keep(self, data: bytes) -> None:
        if data:
            self._archive.append(data)
            self._archive_bytes += len(data)
            self._came.set()
            if self._archive_bytes > AHEAD_BYTES:
                self._transport.pause_reading()

    def eof_received(self) -> bool:
        """The answer is still to be sent."""
        self._eof = True
        self._came.set()
        return self._request is None

    async def _pieces(self) -> AsyncIterator[bytes]:
        while True:
            while not self._archive:
                if self._eof:
                    return
                self._came.clear()
                await self._came.wait()
            piece = self._archive.popleft()
            self._archive_bytes -= len(piece)
            if self._archive_bytes <= AHEAD_BYTES:
                self._transport.resume_reading()
            yield piece

    async def _answer(self, asked: Asked, secret: bytes, datacenter: bytes) -> None:
        response = await response_of(self._endpoints.ask(self._turns, asked, secret, datacenter, stream=self._pieces()))
        error = "" if has_value(response) else error_of(response)
        told = told_by(response.head)
        self._transport.write(pack({"Error": error, **told}))
        if not error:
            await self._send(response)
        with suppress(TimeoutError):  # who still sends an archive would not read why it is refused
            async with asyncio.timeout(REFUSED_SECONDS_MAX):
                async for _ in self._pieces():
                    pass
        self._transport.close()

    async def _send(self, response: Response) -> None:
        if isinstance(response, StreamedResponse):
            async with aclosing(response.pieces) as pieces:
                async for piece in pieces:
                    await self._writable.wait()
                    self._transport.write(piece)

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        asyncio.get_running_loop().create_task(self._tasks.stop())
