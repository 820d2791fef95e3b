"""The server side of a gRPC connection, on which Consul's client agents subscribe to changes."""

import asyncio
from collections.abc import AsyncGenerator, Callable

from pyconsul.codec.protobuf import PREFIX_BYTES, framed
from pyconsul.net.admission import RefusalLog, address_of
from pyconsul.net.buffer_budget import OUR_TURN
from pyconsul.net.connection import configure_socket
from pyconsul.rpc.consul.endpoints import RpcEndpoints
from pyconsul.rpc.consul.grpc_stream import send_in_task
from pyconsul.rpc.consul.grpc_unary import META, UnaryRequest, unary_reply
from pyconsul.rpc.consul.subscription import subscribe
from pyconsul.rpc.consul.subscription_messages import SUBSCRIBE
from pyconsul.rpc.wire.grpc_server import GrpcRequest, GrpcSession
from pyconsul.rpc.wire.grpc_status import INTERNAL_ERROR, INVALID, UNKNOWN, GrpcStatusError
from pyconsul.rpc.wire.http2 import Http2Error, header_block
from pyconsul.rpc.wire.shared_bytes import SharedBytes
from pyconsul.system.time_slices import TimeSlices

UNREAD_BYTES = 65_536
"""Reading from the socket pauses while more than this many bytes wait to be parsed."""

_REPLY_HEADERS = header_block(((":status", "200"), ("content-type", "application/grpc"), *META))


class GrpcConnection(asyncio.Protocol):
    """A server connection that moves bytes between the socket and a ``GrpcSession``, and starts the session's requests.

    It parses and writes in short turns, which ``time_slices`` schedules. Everything that its streams have written
    before a turn is sent in one system call.
    """

    def __init__(
        self, endpoints: RpcEndpoints, time_slices: TimeSlices, shared: SharedBytes, refusals: RefusalLog
    ) -> None:
        self.answers = True
        self.from_server = True
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        self._endpoints = endpoints
        self._time_slices = time_slices
        self._refusals = refusals
        self._session = GrpcSession(shared, self._wake)
        self._transport: asyncio.Transport
        self._reported = 0
        self._has_turn = self._has_input = self._is_starting = False
        self._full = self._paused = self._closed = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = configure_socket(transport)
        self._time_slices.address = address_of(transport)

    @property
    def unfinished(self) -> tuple[int, int]:
        awaited = None if self._has_input else self._session.awaited
        return OUR_TURN if awaited is None else awaited, self._session.waiting_bytes

    @property
    def unsent_bytes(self) -> int:
        return self._session.unsent_bytes + self._transport.get_write_buffer_size()

    def data_received(self, data: bytes) -> None:
        if self._closed:
            return
        self._session.feed(data)
        self._has_input = True
        if not self._has_turn:
            self._turn()
        self._update_reading()

    def _wake(self) -> None:
        if not self._has_turn:
            self._has_turn = True
            self._time_slices.later(self._turn)

    def _turn(self) -> None:
        """Parses some frames, and writes once. While the socket is full it does neither, so no ACKs pile up."""
        self._has_turn = True
        session = self._session
        try:
            if self._has_input and not self._full and not self._closed:
                self._receive()
            if self._closed:
                return
            if not self._full and (data := session.to_send()):
                self._transport.write(data)
        except Exception:  # The streams are in an unknown state, so the connection cannot go on.
            self._transport.abort()
            raise  # The event loop logs the exception.
        self._has_turn = False
        if not self._full and (self._has_input or session.can_send):
            self._wake()
        if session.unsent_bytes or self._reported:
            self._reported = session.unsent_bytes
            self.unread_changed(session.moves, session.unsent_bytes)

    def _receive(self) -> None:
        try:
            self._has_input = self._session.receive()
        except Http2Error as error:
            self._refusals.log(self._transport, str(error))
            self._transport.write(self._session.go_away(error.code))
            self._transport.close()
            self.connection_lost(error)
            return
        self._update_reading()
        self._start_soon()

    def _update_reading(self) -> None:
        paused = self._full or (self._has_input and self._session.unread_bytes > UNREAD_BYTES)
        if paused != self._paused and not self._closed:
            self._paused = paused
            if paused:
                self._transport.pause_reading()
            else:
                self._transport.resume_reading()

    def pause_writing(self) -> None:
        self._full = True
        self._update_reading()

    def resume_writing(self) -> None:
        self._full = False
        self._update_reading()
        self._wake()
        self._start_soon()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closed = True
        self._session.close()

    # Requests

    def _start_soon(self) -> None:
        if self._session.has_request and not self._is_starting:
            self._is_starting = True
            self._time_slices.later(self._start)

    def _start(self) -> None:
        self._is_starting = False
        request = None if self._full else self._session.start(_REPLY_HEADERS)
        if request is None:
            return
        self._start_soon()
        try:
            self._reply(request)
        except GrpcStatusError as error:
            request.stream.end(error.code, str(error))
        except Exception:
            request.stream.end(UNKNOWN, INTERNAL_ERROR)
            raise  # The event loop logs the exception.

    def _reply(self, request: GrpcRequest) -> None:
        """Starts serving a request, as a subscription or as a unary call. Raises GrpcStatusError."""
        if request.body[:1] != b"\0" or len(request.body) < PREFIX_BYTES:
            raise GrpcStatusError(INVALID, "unreadable request")
        path, message = request.headers[b":path"], request.body[PREFIX_BYTES:]
        if path == SUBSCRIBE:
            subscribe(self._endpoints, self._time_slices, message, request.stream)
        else:
            send_in_task(request.stream, self._unary(UnaryRequest(path, request.headers, message)))

    async def _unary(self, request: UnaryRequest) -> AsyncGenerator[bytes]:
        yield framed(await unary_reply(request, self._endpoints, self._time_slices))
