"""The server side of a connection on which a Consul agent saves or restores a snapshot.

The agent sends a MessagePack request, then the archive if there is one, and half-closes. The reply is one MessagePack
value, too, followed by the archive of a save.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress
from typing import cast

from pyconsul.api.blocking import response_of
from pyconsul.errors import DecodeError
from pyconsul.net.connection import USER_TIMEOUT_SECONDS
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.keepalive import keep_alive
from pyconsul.rpc.consul.endpoints import EndpointRequest, RpcEndpoints, error_of, has_value, query_meta
from pyconsul.rpc.consul.methods.mappings import read_options
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import ValueReader, pack
from pyconsul.system.failures import reported_as
from pyconsul.system.tasks import Tasks
from pyconsul.system.time_slices import TimeSlices

REQUEST_BYTES_MAX = 65_536
DRAIN_SECONDS_MAX = 10.0
"""How long the rest of a rejected archive is drained."""
AHEAD_BYTES = 1024 * 1024
"""How much of an uploaded archive is buffered before reading from the socket pauses."""

SAVE, RESTORE = 0, 1


class SnapshotConnection(asyncio.Protocol):
    """A server connection that handles one request to save or restore a snapshot."""

    def __init__(self, endpoints: RpcEndpoints, time_slices: TimeSlices) -> None:
        self.answers = True
        self.from_server = True
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        self._endpoints = endpoints
        self._time_slices = time_slices
        self._request: ValueReader | None = ValueReader(REQUEST_BYTES_MAX)
        self._archive: deque[bytes] = deque()
        self._archive_bytes = 0
        self._arrived = asyncio.Event()
        self._eof = False
        self._writable = asyncio.Event()
        self._writable.set()
        self._tasks = Tasks(reported_as("a snapshot request"))
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the interface of asyncio's, but are not subclasses.
        self._transport = cast(asyncio.Transport, transport)
        sock = transport.get_extra_info("socket")
        if sock is not None:
            keep_alive(sock, USER_TIMEOUT_SECONDS)

    @property
    def unfinished(self) -> tuple[int, int]:
        """The sequence number and the size of the partly received request.

        The archive is not counted, because uploading it may take long.
        """
        return 0, 0 if self._request is None else self._request.waiting_bytes

    @property
    def unsent_bytes(self) -> int:
        return self._transport.get_write_buffer_size()

    def data_received(self, data: bytes) -> None:
        if self._request is None:
            self._buffer(data)
            return
        self._request.feed(data)
        try:
            if not self._request.is_complete():
                return
            (value,) = self._request.take()
            given = Argument(value)
            operation = given.number("Op")
            asked = {
                SAVE: EndpointRequest("GET /v1/snapshot", options=read_options(given)),
                RESTORE: EndpointRequest(
                    "PUT /v1/snapshot", query=(("stale", ""),) if given.flag("AllowStale") else ()
                ),
            }.get(operation)
            if asked is None:
                raise DecodeError(f"unrecognized snapshot op {operation}")
        except DecodeError as error:
            self._transport.write(pack({"Error": str(error)}))
            self._transport.close()
            return
        rest, self._request = self._request.rest(), None
        self._buffer(rest)
        self._tasks.start(self._serve(asked, given.data("Token"), given.data("Datacenter")))

    def _buffer(self, data: bytes) -> None:
        if data:
            self._archive.append(data)
            self._archive_bytes += len(data)
            self._arrived.set()
            if self._archive_bytes > AHEAD_BYTES:
                self._transport.pause_reading()

    def eof_received(self) -> bool:
        """Notes the end of the upload, and keeps the connection open for the reply if the request was complete."""
        self._eof = True
        self._arrived.set()
        return self._request is None

    async def _chunks(self) -> AsyncIterator[bytes]:
        while True:
            while not self._archive:
                if self._eof:
                    return
                self._arrived.clear()
                await self._arrived.wait()
            chunk = self._archive.popleft()
            self._archive_bytes -= len(chunk)
            if self._archive_bytes <= AHEAD_BYTES:
                self._transport.resume_reading()
            yield chunk

    async def _serve(self, asked: EndpointRequest, secret: bytes, datacenter: bytes) -> None:
        try:
            response = await response_of(
                self._endpoints.request(self._time_slices, asked, secret, datacenter, stream=self._chunks())
            )
            error = "" if has_value(response) else error_of(response)
            meta = query_meta(response.info)
            warnings = response.info.warnings  # Only pyconsul reads the warnings; Consul ignores the field.
            self._transport.write(pack({"Error": error, **meta, **({"Warnings": warnings} if warnings else {})}))
            if not error:
                await self._send(response)
        except Exception:
            self._transport.abort()
            raise
        # The rest of the archive is drained before closing, because a peer that is still uploading would miss the
        # error.
        with suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_SECONDS_MAX):
                async for _ in self._chunks():
                    pass
        self._transport.close()

    async def _send(self, response: Response) -> None:
        if isinstance(response, StreamedResponse):
            async with aclosing(response.pieces) as pieces:
                async for chunk in pieces:
                    await self._writable.wait()
                    self._transport.write(chunk)

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._tasks.cancel()
