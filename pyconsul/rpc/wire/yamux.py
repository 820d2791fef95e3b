"""yamux: multiplexes many byte streams on one connection. No IO.

A frame has a header of 12 bytes: version 0, type, flags, stream ID, length. Each side may send as many bytes of a
stream as the peer's receive window allows.
"""

import struct
from collections import deque

from pyconsul.errors import DecodeError
from pyconsul.system.limits import limit_reached

DATA, WINDOW, PING, GO_AWAY = range(4)
SYN, ACK, FIN, RST = 1, 2, 4, 8

WINDOW_BYTES = 256 * 1024
"""The initial window of a stream."""

FRAME_BYTES = 64 * 1024
"""The largest data frame sent, so that streams share the connection fairly."""

STREAMS_MAX = 16_384
"""The maximum number of open streams per connection. Each blocking query occupies one."""

SEND_WINDOW_MAX = 2**32 - 1

STREAM_IDS = 2**31 - 1
"""How many streams one connection can open: their IDs are odd, have 32 bits, and are never reused."""

HEADER = struct.Struct(">BBHII")


def header(kind: int, flags: int, stream: int, length: int) -> bytes:
    return HEADER.pack(0, kind, flags, stream, length)


class YamuxStream:
    """The flow-control state of one stream.

    ``window`` is the send window, and ``unsent`` the data that waits for it. ``recv_window`` is how much the peer may
    still send.
    """

    __slots__ = ("consumed", "recv_window", "unsent", "window")

    def __init__(self) -> None:
        self.window = self.recv_window = WINDOW_BYTES
        self.consumed = 0
        """Bytes consumed since the last window update."""
        self.unsent: deque[memoryview] = deque()


class YamuxSession:
    """The server side of a connection.

    ``feed`` takes received bytes and returns each stream's data; None means that the peer has closed the stream and
    reads no more of it. Then write what ``to_send`` returns.
    """

    def __init__(self) -> None:
        self.unsent_bytes = 0
        """The bytes that wait for a send window, of all streams."""
        self.moves = 0
        """A progress counter: the number of window updates that have let waiting data proceed."""
        self._streams: dict[int, YamuxStream] = {}
        self._out: list[bytes | memoryview] = []
        self._head = b""
        self._stream = self._left = 0
        """The stream of the frame that is arriving, and how many of its bytes are missing."""
        self._fin = False

    def __len__(self) -> int:
        return len(self._streams)

    def feed(self, data: bytes) -> list[tuple[int, bytes | None]]:
        """Parses received bytes, and returns pairs of stream ID and data, with None for a closed stream.

        Raises DecodeError for a protocol violation, after which the connection must be closed.
        """
        events: list[tuple[int, bytes | None]] = []
        at, size = 0, len(data)
        while at < size:
            if self._left:
                chunk = data[at : at + self._left]
                at += len(chunk)
                self._left -= len(chunk)
                # Data for an unknown stream is dropped: it was in flight when the stream was reset.
                if self._stream in self._streams:
                    events.append((self._stream, chunk))
                if not self._left and self._fin:
                    self._on_fin(self._stream, events)
                continue
            missing = HEADER.size - len(self._head)
            self._head += data[at : at + missing]
            at += missing
            if len(self._head) == HEADER.size:
                head, self._head = self._head, b""
                self._frame(events, *HEADER.unpack(head))
        return events

    def _frame(
        self, events: list[tuple[int, bytes | None]], version: int, kind: int, flags: int, number: int, length: int
    ) -> None:
        if version or kind > GO_AWAY:
            raise DecodeError(f"yamux: no such frame: version {version}, type {kind}")
        if kind == PING:
            if flags & SYN:
                self._out.append(header(PING, ACK, 0, length))
            return
        if kind == GO_AWAY:
            return  # GO_AWAY needs no action: it only says that the peer opens no more streams.
        if flags & SYN:
            self._accept(number)
        stream = self._streams.get(number)
        if flags & RST:
            self._drop(number)
            events.append((number, None))
            stream = None
        if kind == DATA:
            if stream is not None:
                if length > stream.recv_window:
                    raise DecodeError(
                        f"yamux: {length} bytes for stream {number}, which has room for {stream.recv_window}"
                    )
                stream.recv_window -= length
            self._stream, self._left, self._fin = number, length, bool(flags & FIN)
            if self._fin and not length:
                self._on_fin(number, events)
        else:
            if stream is not None and length:
                stream.window = min(stream.window + length, SEND_WINDOW_MAX)
                self.moves += bool(stream.unsent)
                self._flush(number, stream)
            if flags & FIN:
                self._on_fin(number, events)

    def _accept(self, number: int) -> None:
        if not number % 2 or number in self._streams:
            raise DecodeError(f"yamux: stream {number} can't begin")
        if len(self._streams) >= STREAMS_MAX:
            limit_reached("rpc.streams", STREAMS_MAX, "further calls on the connection are refused")
            self._out.append(header(WINDOW, RST, number, 0))
            return
        self._streams[number] = YamuxStream()
        self._out.append(header(WINDOW, ACK, number, 0))

    def _on_fin(self, number: int, events: list[tuple[int, bytes | None]]) -> None:
        if number in self._streams:
            self._drop(number)
            self._out.append(header(WINDOW, FIN, number, 0))
            events.append((number, None))

    def _drop(self, number: int) -> None:
        stream = self._streams.pop(number, None)
        if stream is not None:
            self.unsent_bytes -= sum(map(len, stream.unsent))

    def take(self, number: int, size: int) -> None:
        """Marks bytes of the stream as consumed, so that the window can grow again."""
        stream = self._streams.get(number)
        if stream is None:
            return
        stream.consumed += size
        if stream.consumed >= WINDOW_BYTES // 2:
            self._out.append(header(WINDOW, 0, number, stream.consumed))
            stream.recv_window += stream.consumed
            stream.consumed = 0

    def send(self, number: int, data: bytes | bytearray) -> None:
        """Sends as soon as the window allows. Data for a closed stream is dropped."""
        stream = self._streams.get(number)
        if stream is not None and data:
            stream.unsent.append(memoryview(data))
            self.unsent_bytes += len(data)
            self._flush(number, stream)

    def reset(self, number: int) -> None:
        """Aborts a stream, after malformed data."""
        if number in self._streams:
            self._drop(number)
            self._out.append(header(WINDOW, RST, number, 0))

    def _flush(self, number: int, stream: YamuxStream) -> None:
        while stream.unsent and stream.window:
            chunk = stream.unsent.popleft()
            size = min(len(chunk), stream.window, FRAME_BYTES)
            if size < len(chunk):
                stream.unsent.appendleft(chunk[size:])
            stream.window -= size
            self.unsent_bytes -= size
            self._out.append(header(DATA, 0, number, size))
            self._out.append(chunk[:size])

    def to_send(self) -> bytes:
        data = b"".join(self._out)
        self._out.clear()
        return data


class ClientSession(YamuxSession):
    """The client side, which opens a stream for each call."""

    UNCONFIRMED_MAX = 128
    """The limit on streams that the peer has not accepted yet. Go's yamux refuses streams when its accept backlog of
    256 is full."""

    def __init__(self) -> None:
        super().__init__()
        self._newest = -1
        self._unconfirmed: set[int] = set()
        self._half_closed: dict[int, int] = {}
        """The streams that only this side has closed, oldest first, each with what the peer may still send."""

    @property
    def may_open(self) -> bool:
        return len(self._unconfirmed) < self.UNCONFIRMED_MAX and len(self._streams) < STREAMS_MAX

    def open(self) -> int:
        self._newest += 2
        self._streams[self._newest] = YamuxStream()
        self._unconfirmed.add(self._newest)
        self._out.append(header(WINDOW, SYN, self._newest, 0))
        return self._newest

    def end(self, number: int) -> None:
        """Closes a stream, and discards what else arrives on it. The peer may have closed it already.

        FIN does not stop the peer's writes. So the stream is reset once the peer has used up its window, where it would
        wait for ever. An earlier reset would make a server of Consul log an error for each abandoned blocking query.
        """
        stream = self._streams.get(number)
        if stream is None:
            return
        self._drop(number)
        self._out.append(header(WINDOW, FIN, number, 0))
        self._half_closed[number] = stream.recv_window
        if not stream.recv_window:
            self._reset_half_closed(number)
        elif len(self._half_closed) > STREAMS_MAX:
            self._reset_half_closed(next(iter(self._half_closed)))

    def _reset_half_closed(self, number: int) -> None:
        del self._half_closed[number]
        self._out.append(header(WINDOW, RST, number, 0))

    def ping(self) -> None:
        """Asks the peer for a sign of life."""
        self._out.append(header(PING, SYN, 0, 0))

    def _frame(
        self, events: list[tuple[int, bytes | None]], version: int, kind: int, flags: int, number: int, length: int
    ) -> None:
        self._unconfirmed.discard(number)  # any frame shows that the peer has accepted the stream
        super()._frame(events, version, kind, flags, number, length)
        if number in self._half_closed:
            if flags & (FIN | RST):
                del self._half_closed[number]
            elif kind == DATA:
                self._half_closed[number] -= length
                if self._half_closed[number] <= 0:
                    self._reset_half_closed(number)

    def _accept(self, number: int) -> None:
        raise DecodeError(f"yamux: a server can't begin stream {number}")

    def _drop(self, number: int) -> None:
        super()._drop(number)
        self._unconfirmed.discard(number)
