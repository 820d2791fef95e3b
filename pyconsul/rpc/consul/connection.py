"""A connection on which a client agent of Consul calls methods."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Protocol

from pyconsul.errors import DecodeError
from pyconsul.net.admission import Refusals
from pyconsul.net.connection import prepared
from pyconsul.net.http.response import Deferred
from pyconsul.rpc.consul.answers import Answering, Reply
from pyconsul.rpc.wire.calls import CallReader
from pyconsul.system.time_slices import Turns

UNREAD_BYTES = 1024 * 1024
"""So much may wait for a client agent; then it gets no more answers."""


class Streams(Protocol):
    """How several streams share a connection. As yamux.Session."""

    unsent_bytes: int
    moves: int

    def feed(self, data: bytes) -> list[tuple[int, bytes | None]]: ...

    def take(self, number: int, size: int) -> None: ...

    def send(self, number: int, data: Reply) -> None: ...

    def reset(self, number: int) -> None: ...

    def to_send(self) -> bytes: ...


class OneStream:
    """The connection is the stream."""

    unsent_bytes = moves = 0
    ended = False

    def __init__(self) -> None:
        self._out: list[Reply] = []

    def feed(self, data: bytes) -> list[tuple[int, bytes | None]]:
        if self.ended:
            raise DecodeError("more after an unreadable call")
        return [(0, data)]

    def take(self, number: int, size: int) -> None:
        """There is no window."""

    def send(self, number: int, data: Reply) -> None:
        self._out.append(data)

    def reset(self, number: int) -> None:
        """What comes next has no meaning."""
        self.ended = True

    def to_send(self) -> bytes:
        data = b"".join(self._out)
        self._out.clear()
        return data


class _Stream:
    """A stream has one call at a time: the next one waits for the answer."""

    __slots__ = ("came", "is_busy", "reader", "serving")

    def __init__(self, bytes_max: int) -> None:
        self.reader = CallReader(bytes_max)
        self.came = 0
        """Bytes that have not made room for others yet."""
        self.is_busy = False
        self.serving: Deferred | None = None


class CallConnection(asyncio.Protocol):
    """The accepting end.

    ``turns``: of this connection. While the other side does not read what was sent, they are on hold, and so are the
    calls.
    """

    def __init__(self, answers: Answering, streams: Streams, turns: Turns, bytes_max: int, refusals: Refusals) -> None:
        self.answers = True
        self.from_server = True
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        self._answers = answers
        self._session = streams
        self._turns = turns
        self._bytes_max = bytes_max
        self._refusals = refusals
        self._loop = asyncio.get_running_loop()
        self._streams: dict[int, _Stream] = {}
        self._refused: set[int] = set()
        """Streams that were reset during this read: more of them may have come with it."""
        self._waiting: dict[int, int] = {}
        """Streams with calls that have not begun, each with a number of its own."""
        self._waiting_bytes = self._numbered = self._unread = 0
        self._transport: asyncio.Transport
        self._full = self._held = self._flushes = self._closed = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = prepared(transport)

    @property
    def unfinished(self) -> tuple[int, int]:
        return next(iter(self._waiting.values()), 0), self._waiting_bytes

    @property
    def unsent_bytes(self) -> int:
        return self._session.unsent_bytes + self._transport.get_write_buffer_size()

    # What comes

    def data_received(self, data: bytes) -> None:
        if not data or self._closed:
            return
        self._refused.clear()
        self._flushes = True  # below, with all that is answered at once
        try:
            for number, piece in self._session.feed(data):
                if piece is None:
                    self._end(number)
                elif number not in self._refused:
                    self._take(number, piece)
        except DecodeError as error:
            self._refusals.tell(self._transport, str(error))
            self._transport.abort()
            return
        self._flush()

    def _take(self, number: int, piece: bytes) -> None:
        stream = self._streams.get(number)
        if stream is None:
            stream = self._streams[number] = _Stream(self._bytes_max)
        stream.reader.feed(piece)
        stream.came += len(piece)
        self._waiting_bytes += len(piece)
        if number not in self._waiting:
            self._numbered += 1
            self._waiting[number] = self._numbered
        self._in_turn(partial(self._go_on, number, stream))

    def _in_turn(self, work: Callable[[], None]) -> None:
        if self._turns.is_over():
            self._turns.later(work)
        else:
            work()

    def _go_on(self, number: int, stream: _Stream) -> None:
        """Looks for the next call, unless nobody waits for it, or it has to wait."""
        if self._streams.get(number) is not stream or stream.is_busy:
            return
        try:
            if stream.reader.is_complete():
                stream.is_busy = True
                self._in_turn(partial(self._begin, number, stream))
            else:
                self._make_room(number, stream)
        except DecodeError as error:
            self._refuse(number, error)

    def _make_room(self, number: int, stream: _Stream) -> None:
        self._session.take(number, stream.came)
        stream.came = 0
        self._flush_soon()

    def _begin(self, number: int, stream: _Stream) -> None:
        if self._streams.get(number) is not stream:
            return
        before = stream.reader.waiting_bytes
        try:
            call = stream.reader.next()
        except DecodeError as error:
            self._refuse(number, error)
            return
        after = stream.reader.waiting_bytes
        self._waiting_bytes -= before - after
        del self._waiting[number]
        if after:
            self._numbered += 1
            self._waiting[number] = self._numbered
        serving = self._answers.begin(call, self._turns, partial(self._answered, number, stream))
        if stream.is_busy:
            stream.serving = serving

    def _refuse(self, number: int, error: DecodeError) -> None:
        self._refusals.tell(self._transport, str(error))
        self._refused.add(number)
        self._end(number)
        self._session.reset(number)
        self._flush_soon()

    def _answered(self, number: int, stream: _Stream, data: Reply) -> None:
        stream.serving, stream.is_busy = None, False
        if self._streams.get(number) is stream:
            self._session.send(number, data)
            if stream.reader.waiting_bytes:
                self._flush_soon()
                self._turns.later(partial(self._go_on, number, stream))
            else:
                self._make_room(number, stream)

    def _end(self, number: int) -> None:
        stream = self._streams.pop(number, None)
        if stream is None:
            return
        self._waiting.pop(number, None)
        self._waiting_bytes -= stream.reader.waiting_bytes
        if stream.serving is not None:
            stream.serving.cancel()
            stream.serving = None

    # What goes

    def _flush_soon(self) -> None:
        if not self._flushes and not self._closed:
            self._flushes = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flushes = False
        if self._closed:
            return
        data = self._session.to_send()
        if data:
            self._transport.write(data)
        unread = self._session.unsent_bytes
        if unread != self._unread:
            self._unread = unread
            self.unread_changed(self._session.moves, unread)
        self._hold_or_release()

    def _hold_or_release(self) -> None:
        held = self._full or self._unread > UNREAD_BYTES
        if held != self._held:
            self._held = held
            if held:
                self._turns.hold()
            else:
                self._turns.release()

    def pause_writing(self) -> None:
        self._full = True
        self._transport.pause_reading()
        self._hold_or_release()

    def resume_writing(self) -> None:
        self._full = False
        self._unread = -1  # it is to be told again
        self._transport.resume_reading()
        self._hold_or_release()
        self._flush_soon()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closed = True
        for number in list(self._streams):
            self._end(number)
        if self._held:
            self._turns.release()
