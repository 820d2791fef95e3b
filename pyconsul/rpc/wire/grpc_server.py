"""The server side of a gRPC connection, without I/O: HTTP/2's streams, settings and flow control.

Every violation of the protocol ends the connection. A request that is merely unacceptable resets its stream.
"""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import quote

from pyconsul.rpc.wire import http2
from pyconsul.rpc.wire.http2 import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES,
    HEADERS,
    PING,
    UINT31_MAX,
    Http2Error,
    frame_head,
)
from pyconsul.rpc.wire.shared_bytes import SharedBytes
from pyconsul.system.limits import limit_reached

STREAMS_MAX = 4096
"""The maximum number of streams per connection. At this limit the server sends GOAWAY, which makes grpc-go open another
connection instead of waiting forever."""
REQUEST_BYTES_MAX = 65_536
WAITING_BYTES_MAX = 4 * 1024 * 1024
"""The memory limit for all requests of a connection that have not started yet."""
RESETS_MAX = 2 * STREAMS_MAX
"""The limit on streams that are reset before their request starts. Each request that starts offsets one such reset."""
STATUS_BYTES_MAX = 4096
"""The size at which a status message is truncated, so that the trailers fit into one frame."""

OUTPUT_BYTES = 65_536
"""The size of the output buffer at which no more DATA frames are added until ``to_send`` has emptied it."""
ENTRY_BYTES = 64
"""The memory overhead of a header or a queued buffer. It is counted even if the content of a shared buffer is charged
to another connection."""
TURN_COST = 128
"""The work budget for one call of ``receive`` or ``to_send``, where a small frame costs 1."""

BDP_PING = bytes((2, 4, 16, 16, 9, 14, 7, 7))
BDP_SAMPLE_BYTES = 32_768
"""How much DATA is sent before a ``BDP_PING`` is acknowledged. grpc-go answers DATA with that PING, unless one is
outstanding, to learn whether its window is too small. This triples the system calls for a small event. So the ACK is
delayed until half a window has been sent, or another PING arrives."""

_SETTINGS = b"".join(
    (
        http2.SETTING.pack(http2.MAX_CONCURRENT_STREAMS, STREAMS_MAX),
        # A stream's window is larger than any request, so it never needs a WINDOW_UPDATE.
        http2.SETTING.pack(http2.INITIAL_WINDOW_SIZE, 2 * REQUEST_BYTES_MAX),
        http2.SETTING.pack(http2.MAX_HEADER_LIST_SIZE, http2.HEADER_BYTES_MAX),
    )
)


class GrpcRequest(NamedTuple):
    stream: ServerStream
    headers: dict[bytes, bytes]
    body: bytes


class _Waiting:
    """A request whose handler has not started yet.

    ``size`` is the memory that it takes. ``received`` counts the bytes of its DATA frames, including padding.
    """

    __slots__ = ("body", "headers", "received", "size")

    def __init__(self, headers: dict[bytes, bytes]) -> None:
        self.headers = headers
        self.body = bytearray()
        self.received = 0
        self.size = sum(len(name) + len(value) + ENTRY_BYTES for name, value in headers.items())


class ServerStream:
    """The response side of one HTTP/2 stream, which implements ``GrpcStream``.

    ``queue`` holds the data that waits for a flow-control window or for the socket. ``offset`` is how much of the
    queue's first buffer has been sent.
    """

    __slots__ = ("number", "offset", "on_close", "on_drain", "queue", "session", "trailers", "unsent_bytes", "window")

    def __init__(self, session: GrpcSession, number: int, window: int) -> None:
        self.session: GrpcSession | None = session
        """The session that the stream belongs to, or None once the stream is ended or closed."""
        self.number = number
        self.window = window
        self.queue: deque[bytes] | None = None
        self.offset = self.unsent_bytes = 0
        self.trailers = b""
        self.on_drain: Callable[[], None] | None = None
        self.on_close: Callable[[], None] | None = None

    def write(self, data: bytes) -> None:
        if self.session is not None and data:
            self.session.write(self, data)

    def end(self, code: int, message: str) -> None:
        session = self.session
        if session is not None:
            # A header value must not begin or end with whitespace (RFC 9113, 8.2.1).
            text = quote(message.encode(errors="replace")[:STATUS_BYTES_MAX], " ").strip()
            self.trailers = http2.header_block((("grpc-status", str(code)), ("grpc-message", text)))
            self.session = self.on_drain = self.on_close = None
            if self.queue is None:
                session.finish(self)


class GrpcSession:
    """The HTTP/2 state machine of one gRPC server connection. It does no I/O.

    ``wake`` is called when ``to_send`` has new output or ``unsent_bytes`` has changed. It must not call back into the
    session.
    """

    __slots__ = (
        "_complete", "_final_number", "_frames", "_holds_ack", "_incomplete", "_initial_window", "_last_number",
        "_out", "_out_bytes", "_reader", "_received", "_resets", "_sampled", "_sending", "_shared", "_streams",
        "_waiting_bytes", "_wake", "_window", "moves", "unsent_bytes",
    )  # fmt: skip

    def __init__(self, shared: SharedBytes, wake: Callable[[], None]) -> None:
        self.unsent_bytes = 0
        """The memory of the streams' queues that this connection is charged for."""
        self.moves = 0
        """A progress counter, which grows whenever the peer's flow-control windows let a DATA frame through."""
        self._shared = shared
        self._wake: Callable[[], None] = wake
        self._reader = http2.Http2Reader()
        self._streams: dict[int, ServerStream] = {}
        self._incomplete: dict[int, _Waiting] = {}
        self._complete: dict[int, _Waiting] = {}
        self._sending: dict[int, ServerStream] = {}
        """The streams with queued data, in round-robin order. Those found to have no send window are left out."""
        self._window = self._initial_window = http2.DEFAULT_WINDOW
        self._frames = self._last_number = self._waiting_bytes = self._resets = 0
        self._final_number = UINT31_MAX
        """The highest stream ID that is still served. Sending GOAWAY lowers it."""
        self._received = 0
        """DATA not yet returned to the connection's receive window."""
        self._sampled = 0
        """DATA sent since the last ACK of a BDP_PING."""
        self._holds_ack = False
        self._out = [frame_head(http2.SETTINGS, 0, 0, len(_SETTINGS)), _SETTINGS]
        self._out_bytes = sum(map(len, self._out))

    # Receiving

    @property
    def unread_bytes(self) -> int:
        """The number of bytes that were passed to ``feed``, but not yet handled by ``receive``."""
        return self._reader.waiting_bytes

    @property
    def waiting_bytes(self) -> int:
        """The size of all buffered input: the unparsed bytes, and the requests that have not started."""
        return self._waiting_bytes + self._reader.waiting_bytes

    @property
    def awaited(self) -> int | None:
        """A number that identifies the input which the peer has yet to complete, or None if there is none.

        It is the odd stream ID of the oldest incomplete request, or else an even number that stands for a partial
        frame.
        """
        return next(iter(self._incomplete), 2 * self._frames if self._reader.waiting_bytes else None)

    @property
    def has_request(self) -> bool:
        return bool(self._complete)

    def feed(self, data: bytes) -> None:
        self._reader.feed(data)

    def receive(self) -> bool:
        """Handles some of the frames that were fed. Returns whether there may be more. Raises Http2Error."""
        cost = 0
        while cost < TURN_COST:
            frame = self._reader.next()
            if frame is None:
                return False
            kind, flags, number, payload = frame
            self._frames += 1
            cost += 1 + len(payload) // 16
            if kind == http2.WINDOW_UPDATE:
                self._on_window_update(number, int.from_bytes(payload, "big") & UINT31_MAX)
            elif kind == PING:
                self._on_ping(flags, payload)
            elif kind == HEADERS:
                self._on_headers(flags, number, payload)
            elif kind == DATA:
                self._on_data(flags, number, payload)
            elif kind == http2.RST_STREAM:
                if (stream := self._stream(number)) is not None:
                    self._on_reset(stream)
            elif kind == http2.SETTINGS:
                self._on_settings(flags, payload)
                cost += len(self._streams) // 8
        return True

    def start(self, headers: bytes) -> GrpcRequest | None:
        """Takes the oldest complete request, and queues its response headers. Returns None if there is no such request.

        ``headers`` must be encoded by ``header_block``.
        """
        if not self._complete:
            return None
        number = next(iter(self._complete))
        waiting = self._complete.pop(number)
        self._waiting_bytes -= waiting.size
        self._resets = max(0, self._resets - 1)
        self._put(HEADERS, END_HEADERS, number, headers)
        return GrpcRequest(self._streams[number], waiting.headers, bytes(waiting.body))

    def _stream(self, number: int) -> ServerStream | None:
        """Returns the stream with this ID, or None if it is closed, which the peer may not have known yet."""
        if number > self._last_number or not number % 2:
            raise Http2Error(http2.PROTOCOL_ERROR, "a frame for a stream that was never opened")
        return self._streams.get(number)

    def _on_headers(self, flags: int, number: int, block: bytes) -> None:
        if number <= self._last_number or not number % 2:
            raise Http2Error(http2.PROTOCOL_ERROR, "HEADERS that open no new stream")
        self._last_number = number
        waiting = self._incomplete[number] = _Waiting(self._reader.headers(block))
        self._waiting_bytes += waiting.size
        stream = self._streams[number] = ServerStream(self, number, self._initial_window)
        if waiting.headers.get(b":method") != b"POST" or b":path" not in waiting.headers:
            self._refuse(stream, http2.PROTOCOL_ERROR)
        elif number > self._final_number:
            self._refuse(stream, http2.REFUSED_STREAM)
        else:
            self._admit(stream, flags)
        if len(self._streams) >= STREAMS_MAX and number < self._final_number:
            limit_reached("grpc.streams", STREAMS_MAX, "the client is told to open another connection")
            self._put_go_away(http2.NO_ERROR)

    def _on_data(self, flags: int, number: int, payload: bytes) -> None:
        stream, data = self._stream(number), http2.unpadded(flags, payload)
        self._received += len(payload)
        if self._received >= http2.DEFAULT_WINDOW // 2:
            self._put(http2.WINDOW_UPDATE, 0, 0, self._received.to_bytes(4, "big"))
            self._received = 0
        if stream is None:
            return
        waiting = self._incomplete.get(number)
        if waiting is None:
            raise Http2Error(http2.STREAM_CLOSED, "DATA after the end of a request")
        waiting.body += data
        waiting.received += len(payload)
        waiting.size += len(data)
        self._waiting_bytes += len(data)
        if waiting.received > REQUEST_BYTES_MAX:
            self._refuse(stream, http2.ENHANCE_YOUR_CALM)
        else:
            self._admit(stream, flags)

    def _admit(self, stream: ServerStream, flags: int) -> None:
        if self._waiting_bytes > WAITING_BYTES_MAX:
            limit_reached("grpc.request_bytes", WAITING_BYTES_MAX, "further streams are refused")
            self._refuse(stream, http2.REFUSED_STREAM)
        elif flags & END_STREAM:
            self._complete[stream.number] = self._incomplete.pop(stream.number)

    def _refuse(self, stream: ServerStream, code: int) -> None:
        self._put(http2.RST_STREAM, 0, stream.number, code.to_bytes(4, "big"))
        self._on_reset(stream)

    def _on_reset(self, stream: ServerStream) -> None:
        waiting = self._incomplete.pop(stream.number, None) or self._complete.pop(stream.number, None)
        if waiting is not None:
            self._waiting_bytes -= waiting.size
            self._resets += 1
        self._close(stream)
        if self._resets > RESETS_MAX:
            raise Http2Error(http2.ENHANCE_YOUR_CALM, "too many streams were reset")

    def _on_window_update(self, number: int, size: int) -> None:
        if not size:
            raise Http2Error(http2.PROTOCOL_ERROR, "a WINDOW_UPDATE of 0")
        if not number:
            self._window = _checked(self._window + size)
        elif (stream := self._stream(number)) is not None:
            self._resize(stream, size)

    def _resize(self, stream: ServerStream, size: int) -> None:
        stream.window = _checked(stream.window + size)
        if stream.queue is not None and stream.window > 0:
            self._sending[stream.number] = stream

    def _on_settings(self, flags: int, payload: bytes) -> None:
        """Validates and acknowledges a SETTINGS frame. Only the initial window size affects what this server sends."""
        if len(payload) % http2.SETTING.size or (flags & ACK and payload):
            raise Http2Error(http2.FRAME_SIZE_ERROR, "SETTINGS of the wrong size")
        if flags & ACK:
            return
        before = self._initial_window
        for name, value in http2.SETTING.iter_unpack(payload):
            if name == http2.INITIAL_WINDOW_SIZE:
                self._initial_window = _checked(value)
            elif (name == http2.ENABLE_PUSH and value > 1) or (
                name == http2.MAX_FRAME_SIZE and not FRAME_BYTES <= value < 2**24
            ):
                raise Http2Error(http2.PROTOCOL_ERROR, "a setting is out of range")
        for stream in self._streams.values():
            self._resize(stream, self._initial_window - before)
        self._put(http2.SETTINGS, ACK, 0, b"")

    def _on_ping(self, flags: int, payload: bytes) -> None:
        if flags & ACK:
            return
        if self._holds_ack:
            self._release_ack()
        if payload == BDP_PING:
            self._holds_ack = True
        else:
            self._put(PING, ACK, 0, payload)

    def _release_ack(self) -> None:
        self._holds_ack, self._sampled = False, 0
        self._put(PING, ACK, 0, BDP_PING)

    # Sending

    def write(self, stream: ServerStream, data: bytes) -> None:
        size = len(data)
        if stream.queue is None:
            if size <= min(stream.window, self._window, FRAME_BYTES) and self._out_bytes < OUTPUT_BYTES:
                self._put_data(stream, data)
                return
            stream.queue = deque()
            self._sending[stream.number] = stream
        stream.queue.append(data)
        stream.unsent_bytes += size
        self._shared.hold(data, self)
        self.charge(ENTRY_BYTES)

    def finish(self, stream: ServerStream) -> None:
        """Ends a stream that has no queued data left, by sending its trailers."""
        del self._streams[stream.number]
        self._put(HEADERS, END_HEADERS | END_STREAM, stream.number, stream.trailers)

    def charge(self, size: int) -> None:
        self.unsent_bytes += size
        self._wake()

    def _release(self, data: bytes) -> None:
        self._shared.release(data, self)
        self.charge(-ENTRY_BYTES)

    def _put(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        head = frame_head(kind, flags, number, len(payload))
        self._out += head, payload
        self._out_bytes += len(head) + len(payload)
        self._wake()

    def _put_data(self, stream: ServerStream, data: bytes) -> None:
        size = len(data)
        stream.window -= size
        self._window -= size
        self._sampled += size
        self.moves += 1
        self._put(DATA, 0, stream.number, data)

    @property
    def can_send(self) -> bool:
        """Whether there is output for ``to_send`` to process."""
        return bool(self._out or (self._sending and self._window > 0))

    def to_send(self) -> bytes:
        """Returns the next bytes to write to the socket, and calls ``on_drain`` of each stream that it drains."""
        if self._sending:
            for _ in range(TURN_COST):
                if not self._sending or self._window <= 0 or self._out_bytes >= OUTPUT_BYTES:
                    break
                self._send_queued(self._sending.pop(next(iter(self._sending))))
        if self._holds_ack and self._sampled >= BDP_SAMPLE_BYTES:
            self._release_ack()
        data = b"".join(self._out)
        self._out.clear()
        self._out_bytes = 0
        return data

    def _send_queued(self, stream: ServerStream) -> None:
        """Sends one DATA frame from a stream's queue. If more is queued, the stream waits behind the other streams."""
        queue = stream.queue
        if queue is None or stream.window <= 0:
            return
        part = queue[0][stream.offset : stream.offset + min(stream.window, self._window, FRAME_BYTES)]
        self._put_data(stream, part)
        stream.offset += len(part)
        stream.unsent_bytes -= len(part)
        if stream.offset == len(queue[0]):
            stream.offset = 0
            self._release(queue.popleft())
        if queue:
            self._sending[stream.number] = stream
            return
        stream.queue = None
        if stream.trailers:
            self.finish(stream)
        elif stream.on_drain is not None:
            stream.on_drain()

    # Closing

    def go_away(self, code: int) -> bytes:
        """Adds a GOAWAY frame, and returns the last bytes to write before the socket is closed."""
        self._put_go_away(code)
        return b"".join(self._out)

    def _put_go_away(self, code: int) -> None:
        """Queues a GOAWAY frame. New streams are refused after it, but the open ones go on."""
        self._final_number = min(self._final_number, self._last_number)
        self._put(http2.GOAWAY, 0, 0, self._final_number.to_bytes(4, "big") + code.to_bytes(4, "big"))

    def close(self) -> None:
        """Closes all streams, and calls their ``on_close``."""
        self._wake = lambda: None  # Dropping the callback breaks a reference cycle with the connection.
        self._incomplete.clear()
        self._complete.clear()
        self._waiting_bytes = 0
        while self._streams:
            self._close(self._streams.popitem()[1])

    def _close(self, stream: ServerStream) -> None:
        self._streams.pop(stream.number, None)
        self._sending.pop(stream.number, None)
        for data in stream.queue or ():
            self._release(data)
        on_close = stream.on_close
        stream.session = stream.queue = stream.on_drain = stream.on_close = None
        stream.unsent_bytes = 0
        if on_close is not None:
            on_close()


def _checked(window: int) -> int:
    if window > UINT31_MAX:
        raise Http2Error(http2.FLOW_CONTROL_ERROR, "a window is too large")
    return window
