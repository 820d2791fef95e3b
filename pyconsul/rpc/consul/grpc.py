"""The server side of a gRPC connection (HTTP/2), on which Consul's client agents subscribe to changes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable
from typing import TYPE_CHECKING
from urllib.parse import quote

from pyconsul.codec.protobuf import PREFIX_BYTES, framed
from pyconsul.net.admission import RefusalLog
from pyconsul.net.connection import configure_socket
from pyconsul.rpc.consul.endpoints import Endpoints
from pyconsul.rpc.consul.grpc_stream import send_in_task
from pyconsul.rpc.consul.grpc_unary import META, UnaryRequest, unary_reply
from pyconsul.rpc.consul.subscription import SUBSCRIBE, subscribe
from pyconsul.rpc.wire.grpc_status import INVALID, GrpcStatusError
from pyconsul.system.lazy_import import import_in_thread
from pyconsul.system.tasks import Tasks
from pyconsul.system.time_slices import TimeSlices

if TYPE_CHECKING:
    from h2.connection import H2Connection
    from h2.events import Event

REQUEST_BYTES_MAX = 65_536
STREAMS_MAX = 4096
"""A client agent opens one stream per service."""
UNREAD_BEFORE_H2 = 65_536
"""The most bytes buffered while h2 is being imported."""


class _Stream:
    """A GrpcStream. ``request``: the bytes received so far. ``task``: sends the reply."""

    def __init__(self, headers: dict[bytes, bytes]) -> None:
        self.headers = headers
        self.request = b""
        self.task: asyncio.Task[None] | None = None
        self.window = asyncio.Event()
        """Set when there may be more to send."""
        self.queue: list[bytes] = []
        self.status: tuple[int, str] | None = None
        self.unsent_bytes = 0
        self.on_drain: Callable[[], None] | None = None
        self.on_close: Callable[[], None] | None = None

    def write(self, data: bytes) -> None:
        if self.status is None and data:
            self.queue.append(data)
            self.unsent_bytes += len(data)
            self.window.set()

    def end(self, code: int, message: str) -> None:
        if self.status is None:
            self.status = code, message
            self.on_drain = self.on_close = None
            self.window.set()


class GrpcConnection(asyncio.Protocol):
    """Serves each stream in a task, with flow control."""

    def __init__(self, endpoints: Endpoints, time_slices: TimeSlices, refusals: RefusalLog) -> None:
        self.answers = True
        self.from_server = True
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        self._endpoints = endpoints
        self._time_slices = time_slices
        self._refusals = refusals
        self._h2: H2Connection | None = None
        self._buffered = b""
        self._streams: dict[int, _Stream] = {}
        self._tasks = Tasks()
        self._transport: asyncio.Transport
        self._writable = asyncio.Event()
        self._writable.set()
        self._unread = self._moves = self._requests = self._request_bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = configure_socket(transport)
        self._tasks.start(self._begin())

    async def _begin(self) -> None:
        await import_in_thread("h2.connection")
        from h2.config import H2Configuration
        from h2.connection import H2Connection
        from h2.settings import SettingCodes

        connection = H2Connection(H2Configuration(client_side=False, header_encoding=None))
        connection.local_settings[SettingCodes.MAX_CONCURRENT_STREAMS] = STREAMS_MAX
        connection.local_settings.acknowledge()
        connection.initiate_connection()
        self._h2 = connection
        buffered, self._buffered = self._buffered, b""
        self.data_received(buffered)

    @property
    def unfinished(self) -> tuple[int, int]:
        return self._requests, self._request_bytes + len(self._buffered)

    @property
    def unsent_bytes(self) -> int:
        return self._unread + self._transport.get_write_buffer_size()

    def data_received(self, data: bytes) -> None:
        from h2.exceptions import ProtocolError

        if self._h2 is None:
            self._buffered += data
            if len(self._buffered) > UNREAD_BEFORE_H2:
                self._transport.abort()
            return
        try:
            for event in self._h2.receive_data(data):
                self._on_event(event)
        except ProtocolError as error:
            self._refusals.log(self._transport, repr(error))
            self._flush()
            self._transport.close()
            return
        self._flush()

    def _on_event(self, event: Event) -> None:
        from h2 import events

        if isinstance(event, events.RequestReceived):
            self._streams[event.stream_id] = _Stream(dict(event.headers))
        elif isinstance(event, events.DataReceived):
            self._on_data(event.stream_id, event.data, event.flow_controlled_length)
        elif isinstance(event, events.StreamEnded):
            stream = self._streams.get(event.stream_id)
            if stream is not None:
                self._request_bytes -= len(stream.request)
                self._requests += 1
                stream.task = self._tasks.start(self._serve(event.stream_id, stream))
        elif isinstance(event, events.StreamReset):
            self._forget(event.stream_id)
        elif isinstance(event, events.WindowUpdated):
            self._moves += 1
            self._wake(event.stream_id)
        elif isinstance(event, events.RemoteSettingsChanged):  # a larger initial window widens that of every stream
            self._wake(0)

    def _wake(self, number: int) -> None:
        """Makes a stream check its window again; 0: all streams."""
        for stream in [self._streams.get(number)] if number else self._streams.values():
            if stream is not None:
                stream.window.set()

    def _on_data(self, number: int, data: bytes, size: int) -> None:
        assert self._h2 is not None
        stream = self._streams.get(number)
        if stream is None:
            return
        stream.request += data
        self._request_bytes += len(data)
        if len(stream.request) > REQUEST_BYTES_MAX:
            self._h2.reset_stream(number)
            self._forget(number)
        elif size:
            self._h2.acknowledge_received_data(size, number)

    def _forget(self, number: int) -> None:
        stream = self._streams.pop(number, None)
        if stream is None:
            return
        if stream.task is None:
            self._request_bytes -= len(stream.request)
        else:
            stream.task.cancel()
            on_close = stream.on_close
            stream.end(0, "")
            if on_close is not None:
                on_close()

    async def _serve(self, number: int, stream: _Stream) -> None:
        assert self._h2 is not None
        self._h2.send_headers(number, [(":status", "200"), ("content-type", "application/grpc"), *META])
        self._flush()
        try:
            self._reply(stream)
        except GrpcStatusError as error:
            stream.end(error.code, str(error))
        while stream.queue or stream.status is None:
            if not stream.queue:
                stream.window.clear()
                await stream.window.wait()
                continue
            data = stream.queue.pop(0)
            await self._send(number, stream, data)
            stream.unsent_bytes -= len(data)
            if not stream.unsent_bytes and stream.on_drain is not None:
                stream.on_drain()
        code, text = stream.status
        self._streams.pop(number, None)
        self._h2.send_headers(number, [("grpc-status", str(code)), ("grpc-message", quote(text, " "))], end_stream=True)
        self._flush()

    def _reply(self, stream: _Stream) -> None:
        """Raises GrpcStatusError."""
        if stream.request[:1] != b"\0" or len(stream.request) < PREFIX_BYTES:
            raise GrpcStatusError(INVALID, "unreadable request")
        path, message = stream.headers.get(b":path", b""), stream.request[PREFIX_BYTES:]
        if path == SUBSCRIBE:
            subscribe(self._endpoints, self._time_slices, message, stream)
        else:
            send_in_task(stream, self._unary(UnaryRequest(path, stream.headers, message)))

    async def _unary(self, request: UnaryRequest) -> AsyncGenerator[bytes, None]:
        yield framed(await unary_reply(request, self._endpoints, self._time_slices))

    async def _send(self, number: int, stream: _Stream, data: bytes) -> None:
        """Returns when flow control has let all of it through."""
        assert self._h2 is not None
        left = memoryview(data)
        self._count(len(left))
        try:
            while left:
                await self._writable.wait()
                size = min(self._h2.local_flow_control_window(number), self._h2.max_outbound_frame_size, len(left))
                if size <= 0:
                    stream.window.clear()
                    await stream.window.wait()
                    continue
                self._h2.send_data(number, bytes(left[:size]))
                left = left[size:]
                self._count(-size)
                self._flush()
        finally:
            self._count(-len(left))

    def _count(self, size: int) -> None:
        self._unread += size
        if size and self._writable.is_set():
            self.unread_changed(self._moves, self._unread)

    def _flush(self) -> None:
        if self._h2 is not None:
            data = self._h2.data_to_send()
            if data:
                self._transport.write(data)

    def pause_writing(self) -> None:
        self._writable.clear()
        self._transport.pause_reading()

    def resume_writing(self) -> None:
        self._writable.set()
        self._transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        for number in list(self._streams):
            self._forget(number)
