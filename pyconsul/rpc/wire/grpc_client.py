"""A gRPC client for one server's streaming methods. Streams share connections; each has its own flow-control window."""

import asyncio
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING
from urllib.parse import unquote

from pyconsul.codec.protobuf import framed
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import RpcError, detached
from pyconsul.net.connection import OutboundProtocol, configure_socket
from pyconsul.net.dial import Dialer, dial_failure
from pyconsul.net.outbound.http2 import FRAME_HEAD_BYTES, new_h2
from pyconsul.rpc.wire.grpc_status import GRPC, INVALID, UNKNOWN, GrpcStatusError
from pyconsul.system.lazy_import import import_in_thread

if TYPE_CHECKING:
    from h2.events import Event

STREAMS_MAX = 1024
"""The maximum number of streams per connection. The h2 library iterates over all streams whenever it opens one."""
STREAM_ID_MAX = 2**31 - 1
REQUEST_BYTES_MAX = 16_384
"""The size limit of a request, which must fit into one HTTP/2 frame of the size that every server accepts."""


class GrpcClient:
    """A client that calls the streaming gRPC methods of one server.

    ``server_name`` is the name that the server's certificate must have, if hostnames are verified.
    """

    def __init__(self, address: str, dialer: Dialer, server_name: str = "") -> None:
        self._address = address
        self._dialler = dialer
        self._server_name = server_name
        self._connections: list[_Connection] = []

    async def stream(self, path: bytes, request: bytes) -> AsyncGenerator[bytes]:
        """Calls a streaming method, and yields the framed response messages in chunks as they arrive.

        A slow consumer applies backpressure to the server. Raises GrpcStatusError if the server ends the stream with a
        status other than OK, and RpcError if the connection fails.
        """
        data = framed(request)
        if len(data) > REQUEST_BYTES_MAX:
            raise GrpcStatusError(INVALID, f"a request for another datacenter has at most {REQUEST_BYTES_MAX} bytes")
        await import_in_thread("h2.connection")
        connection = self._with_room(len(data))
        number, stream = connection.open(path, data)
        try:
            while True:
                await stream.arrived.wait()
                if stream.data:
                    chunk, size, stream.data, stream.size = bytes(stream.data), stream.size, bytearray(), 0
                    yield chunk
                    connection.update_window(number, size)
                elif stream.error is not None:
                    raise detached(stream.error)
                elif number not in connection.streams:
                    return
                else:
                    stream.arrived.clear()
        finally:
            connection.forget(number)

    def _with_room(self, size: int) -> _Connection:
        self._connections = [each for each in self._connections if not each.closed]
        connection = next((each for each in self._connections if each.has_room(size)), None)
        if connection is None:
            connection = _Connection(self._address, self._dialler, self._server_name)
            self._connections.append(connection)
        return connection

    def close(self, reason: str) -> None:
        for connection in self._connections:
            connection.close(reason)


class _Stream:
    """The receive buffer of one gRPC stream.

    ``data`` has been received but not yet consumed. ``size`` is how much of the flow-control window that data uses.
    """

    __slots__ = ("arrived", "data", "error", "size")

    def __init__(self) -> None:
        self.arrived = asyncio.Event()
        self.data = bytearray()
        self.size = 0
        self.error: GrpcStatusError | RpcError | None = None


class _Connection(OutboundProtocol):
    """An HTTP/2 client connection, whose open streams are in ``streams``.

    Streams can be opened while it is still dialling. It closes when its last stream ends.
    """

    def __init__(self, address: str, dialer: Dialer, server_name: str) -> None:
        self.streams: dict[int, _Stream] = {}
        self._address = address
        self._h2 = new_h2(self, header_encoding=None)
        self._h2.initiate_connection()
        self._transport: asyncio.Transport | None = None
        self._received = bytearray()
        self._closed = False
        self._dialling = asyncio.get_running_loop().create_task(self._dial(dialer, server_name))

    async def _dial(self, dialer: Dialer, server_name: str) -> None:
        try:
            await dialer.reach(self._address, self, server_name)
        except Exception as error:
            self.close(str(dial_failure(self._address, error)))

    @property
    def closed(self) -> bool:
        return self._closed

    def has_room(self, size: int) -> bool:
        """Returns whether the connection can take another stream, with a request of this size."""
        h2 = self._h2
        return (
            len(self.streams) < min(STREAMS_MAX, h2.remote_settings.max_concurrent_streams)
            and size <= min(h2.outbound_flow_control_window, h2.remote_settings.initial_window_size)
            and h2.highest_outbound_stream_id < STREAM_ID_MAX
        )

    def open(self, path: bytes, data: bytes) -> tuple[int, _Stream]:
        number = self._h2.get_next_available_stream_id()
        head = {":method": "POST", ":scheme": "http", ":path": path.decode(), ":authority": self._address}
        self._h2.send_headers(number, [*head.items(), ("content-type", "application/grpc"), ("te", "trailers")])
        self._h2.send_data(number, data, end_stream=True)
        stream = self.streams[number] = _Stream()
        self._flush()
        return number, stream

    def update_window(self, number: int, size: int) -> None:
        if number in self.streams:
            self._h2.increment_flow_control_window(size, number)
            self._flush()

    def forget(self, number: int) -> None:
        if self.streams.pop(number, None) is not None:
            self._h2.reset_stream(number)
            self._flush()
        if not self.streams:
            self._dialling.cancel()
            self.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = configure_socket(transport)
        if self._closed:
            self._transport.abort()
            return
        self._transport.write(bytes([GRPC]))
        self._flush()

    def data_received(self, data: bytes) -> None:
        from h2.exceptions import ProtocolError

        received = self._received
        received += data
        try:
            # Frames are passed to h2 one at a time. Once it has read a GOAWAY, it refuses to send what earlier frames
            # still call for, such as window updates.
            while len(received) >= FRAME_HEAD_BYTES and not self._closed:
                end = FRAME_HEAD_BYTES + int.from_bytes(received[:3])
                if end > FRAME_HEAD_BYTES + self._h2.max_inbound_frame_size:
                    raise ProtocolError("a frame is too large")
                if len(received) < end:
                    break
                for event in self._h2.receive_data(bytes(received[:end])):
                    self._on_event(event)
                del received[:end]
        except ProtocolError as error:
            self.close(repr(error))
        self._flush()

    def _on_event(self, event: Event) -> None:
        from h2 import events

        if isinstance(event, events.DataReceived) and event.flow_controlled_length:
            # The connection's window is replenished at once, so that a slow reader blocks no other stream.
            self._h2.increment_flow_control_window(event.flow_controlled_length)
            if (stream := self.streams.get(event.stream_id)) is not None:
                stream.data += event.data
                stream.size += event.flow_controlled_length
                stream.arrived.set()
        elif isinstance(event, events.ResponseReceived | events.TrailersReceived) and event.stream_ended:
            self._end(event.stream_id, _error_in(dict(event.headers)))
        elif isinstance(event, events.StreamEnded | events.StreamReset):
            self._end(event.stream_id, RpcError("the server ended the call", sent=True))
        elif isinstance(event, events.ConnectionTerminated):
            self.close("the server closed the connection")

    def _end(self, number: int, error: GrpcStatusError | RpcError | None) -> None:
        if (stream := self.streams.pop(number, None)) is not None:
            stream.error = error
            stream.arrived.set()

    def _flush(self) -> None:
        if self._transport is not None and not self._closed and (data := self._h2.data_to_send()):
            self._transport.write(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.close(str(exc) if exc else "EOF")

    def close(self, reason: str = "closed here") -> None:
        self._closed = True
        if self._transport is not None:
            self._transport.abort()
        for number in list(self.streams):
            self._end(number, RpcError(reason, sent=True))


def _error_in(trailers: dict[bytes, bytes]) -> GrpcStatusError | None:
    status = trailers.get(b"grpc-status", b"")
    if status == b"0":
        return None
    code = int(status) if status.isdigit() and len(status) <= 2 else UNKNOWN
    return GrpcStatusError(code, unquote(to_text(trailers.get(b"grpc-message", b""))))
