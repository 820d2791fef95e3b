"""yamux: many streams of bytes on one connection. No IO.

A frame has a header of 12 bytes: version 0, type, flags, stream, length. Each side may send so many bytes of a stream
as the other has room for, its window.
"""

from __future__ import annotations

import struct
from collections import deque

from pyconsul.errors import DecodeError

DATA, WINDOW, PING, GO_AWAY = range(4)
SYN, ACK, FIN, RST = 1, 2, 4, 8

WINDOW_BYTES = 256 * 1024
"""Each stream begins with a window of this size."""

FRAME_BYTES = 64 * 1024
"""So much is sent at once, so that the streams of a connection share it."""

STREAMS_MAX = 16_384
"""A waiting read takes one."""

SEND_WINDOW_MAX = 2**32 - 1

STREAM_IDS = 2**31 - 1
"""So many streams can be opened on one connection: their IDs are odd, have 32 bits, and are never used again."""

HEADER = struct.Struct(">BBHII")


def header(kind: int, flags: int, stream: int, length: int) -> bytes:
    return HEADER.pack(0, kind, flags, stream, length)


class Stream:
    """``window``: what the other side takes. ``room``: what it may send. ``unsent``: what waits for the window."""

    __slots__ = ("room", "taken", "unsent", "window")

    def __init__(self) -> None:
        self.window = self.room = WINDOW_BYTES
        self.taken = 0
        """How much was taken of what came, and is not yet told to the other side."""
        self.unsent: deque[memoryview] = deque()


class Session:
    """The accepting side of a connection.

    ``feed`` what came, which returns what each stream said; None: the other side has ended the stream, and reads no
    more of it. Then write what ``to_send`` returns.
    """

    def __init__(self) -> None:
        self.unsent_bytes = 0
        """The size of all answers that wait for a window."""
        self.moves = 0
        """Grows whenever the other side makes room for such an answer."""
        self._streams: dict[int, Stream] = {}
        self._out: list[bytes] = []
        self._head = b""
        self._stream = self._left = 0
        """The frame that is arriving, and how many bytes of it are missing."""
        self._ends = False

    def __len__(self) -> int:
        return len(self._streams)

    def feed(self, data: bytes) -> list[tuple[int, bytes | None]]:
        """Raises DecodeError for what breaks the protocol: the connection is of no use then."""
        told: list[tuple[int, bytes | None]] = []
        at, size = 0, len(data)
        while at < size:
            if self._left:
                piece = data[at : at + self._left]
                at += len(piece)
                self._left -= len(piece)
                if self._stream in self._streams:  # what comes for others was on its way when they were reset
                    told.append((self._stream, piece))
                if not self._left and self._ends:
                    self._ended(self._stream, told)
                continue
            missing = HEADER.size - len(self._head)
            self._head += data[at : at + missing]
            at += missing
            if len(self._head) == HEADER.size:
                head, self._head = self._head, b""
                self._frame(told, *HEADER.unpack(head))
        return told

    def _frame(
        self, told: list[tuple[int, bytes | None]], version: int, kind: int, flags: int, number: int, length: int
    ) -> None:
        if version or kind > GO_AWAY:
            raise DecodeError(f"yamux: no such frame: version {version}, type {kind}")
        if kind == PING:
            if flags & SYN:
                self._out.append(header(PING, ACK, 0, length))
            return
        if kind == GO_AWAY:
            return  # it begins no more streams
        if flags & SYN:
            self._begin(number)
        stream = self._streams.get(number)
        if flags & RST:
            self._drop(number)
            told.append((number, None))
            stream = None
        if kind == DATA:
            if stream is not None:
                if length > stream.room:
                    raise DecodeError(f"yamux: {length} bytes for stream {number}, which has room for {stream.room}")
                stream.room -= length
            self._stream, self._left, self._ends = number, length, bool(flags & FIN)
            if self._ends and not length:
                self._ended(number, told)
        else:
            if stream is not None and length:
                stream.window = min(stream.window + length, SEND_WINDOW_MAX)
                self.moves += bool(stream.unsent)
                self._flush(number, stream)
            if flags & FIN:
                self._ended(number, told)

    def _begin(self, number: int) -> None:
        if not number % 2 or number in self._streams:
            raise DecodeError(f"yamux: stream {number} can't begin")
        if len(self._streams) >= STREAMS_MAX:
            self._out.append(header(WINDOW, RST, number, 0))
            return
        self._streams[number] = Stream()
        self._out.append(header(WINDOW, ACK, number, 0))

    def _ended(self, number: int, told: list[tuple[int, bytes | None]]) -> None:
        if number in self._streams:
            self._drop(number)
            self._out.append(header(WINDOW, FIN, number, 0))
            told.append((number, None))

    def _drop(self, number: int) -> None:
        stream = self._streams.pop(number, None)
        if stream is not None:
            self.unsent_bytes -= sum(map(len, stream.unsent))

    def take(self, number: int, size: int) -> None:
        """So many bytes of the stream need no room any more."""
        stream = self._streams.get(number)
        if stream is None:
            return
        stream.taken += size
        if stream.taken >= WINDOW_BYTES // 2:
            self._out.append(header(WINDOW, 0, number, stream.taken))
            stream.room += stream.taken
            stream.taken = 0

    def send(self, number: int, data: bytes | bytearray) -> None:
        """Sends it as soon as the other side has room. If the stream has ended, nobody wants it."""
        stream = self._streams.get(number)
        if stream is not None and data:
            stream.unsent.append(memoryview(data))
            self.unsent_bytes += len(data)
            self._flush(number, stream)

    def reset(self, number: int) -> None:
        """Ends a stream at once: what it says has no meaning."""
        if number in self._streams:
            self._drop(number)
            self._out.append(header(WINDOW, RST, number, 0))

    def _flush(self, number: int, stream: Stream) -> None:
        while stream.unsent and stream.window:
            piece = stream.unsent.popleft()
            size = min(len(piece), stream.window, FRAME_BYTES)
            if size < len(piece):
                stream.unsent.appendleft(piece[size:])
            stream.window -= size
            self.unsent_bytes -= size
            self._out.append(header(DATA, 0, number, size))
            self._out.append(bytes(piece[:size]))

    def to_send(self) -> bytes:
        data = b"".join(self._out)
        self._out.clear()
        return data


class OpeningSession(Session):
    """The side that begins the streams, each for one call."""

    UNCONFIRMED_MAX = 128
    """Go's servers refuse streams while 256 wait to be taken."""

    def __init__(self) -> None:
        super().__init__()
        self._newest = -1
        self._unconfirmed: set[int] = set()

    @property
    def may_open(self) -> bool:
        return len(self._unconfirmed) < self.UNCONFIRMED_MAX and len(self._streams) < STREAMS_MAX

    def open(self) -> int:
        self._newest += 2
        self._streams[self._newest] = Stream()
        self._unconfirmed.add(self._newest)
        self._out.append(header(WINDOW, SYN, self._newest, 0))
        return self._newest

    def end(self, number: int) -> None:
        """Nothing more is said or read; perhaps the other side has ended the stream already."""
        if number in self._streams:
            self._drop(number)
            self._out.append(header(WINDOW, FIN, number, 0))

    def _frame(
        self, told: list[tuple[int, bytes | None]], version: int, kind: int, flags: int, number: int, length: int
    ) -> None:
        self._unconfirmed.discard(number)  # whatever comes on it, the other side has taken the stream
        super()._frame(told, version, kind, flags, number, length)

    def _begin(self, number: int) -> None:
        raise DecodeError(f"yamux: a server can't begin stream {number}")

    def _drop(self, number: int) -> None:
        super()._drop(number)
        self._unconfirmed.discard(number)
