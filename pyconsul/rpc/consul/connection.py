"""The server side of a connection on which a Consul agent calls RPC methods.

A blocking query ends when the agent closes its stream. Incomplete calls and calls that wait behind another on their
stream both count as buffered input, but only incomplete ones have a time limit.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Protocol

from pyconsul.errors import DecodeError
from pyconsul.net.admission import RefusalLog, address_of
from pyconsul.net.buffer_budget import BYTES_MAX, OUR_TURN
from pyconsul.net.connection import configure_socket
from pyconsul.net.http.response import Deferred
from pyconsul.rpc.consul.dispatch import CallHandler, Reply
from pyconsul.rpc.wire.calls import CallReader
from pyconsul.system.time_slices import TimeSlices

UNREAD_BYTES = 1024 * 1024
"""A connection's calls are paused while more than this many bytes of replies wait for the peer to read them."""
EXEMPT_BYTES_MAX = BYTES_MAX // 2
"""How much of one large reply is exempt from ``UNREAD_BYTES``, so that other calls need not wait while a long list
crosses a slow link."""


class Multiplexer(Protocol):
    """The interface of a stream multiplexer, such as ``YamuxSession``."""

    unsent_bytes: int
    moves: int

    def feed(self, data: bytes) -> list[tuple[int, bytes | None]]: ...

    def take(self, number: int, size: int) -> None: ...

    def send(self, number: int, data: Reply) -> None: ...

    def reset(self, number: int) -> None: ...

    def to_send(self) -> bytes: ...


class SingleStream:
    """A ``Multiplexer`` for connections without multiplexing, where the whole connection is one stream."""

    unsent_bytes = moves = 0
    ended = False

    def __init__(self) -> None:
        self._out: list[Reply] = []

    def feed(self, data: bytes) -> list[tuple[int, bytes | None]]:
        if self.ended:
            raise DecodeError("more after an unreadable call")
        return [(0, data)]

    def take(self, number: int, size: int) -> None:
        """Does nothing, because a single stream has no flow-control window to update."""

    def send(self, number: int, data: Reply) -> None:
        self._out.append(data)

    def reset(self, number: int) -> None:
        """Marks the stream as ended, so that any further data is an error."""
        self.ended = True

    def to_send(self) -> bytes:
        data = b"".join(self._out)
        self._out.clear()
        return data


class _Stream:
    """The state of one stream. It serves one call at a time: the next call waits until the reply has been sent."""

    __slots__ = ("is_busy", "reader", "received", "serving")

    def __init__(self, bytes_max: int) -> None:
        self.reader = CallReader(bytes_max)
        self.received = 0
        """Bytes received and not yet returned to the receive window."""
        self.is_busy = False
        self.serving: Deferred | None = None


class CallConnection(asyncio.Protocol):
    """Reads calls and writes replies, with backpressure.

    While the peer does not read its replies, the connection's time slices are paused, and with them its calls.
    """

    def __init__(
        self, answers: CallHandler, streams: Multiplexer, time_slices: TimeSlices, bytes_max: int, refusals: RefusalLog
    ) -> None:
        self.answers = True
        self.from_server = True
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        self._dispatcher = answers
        self._session = streams
        self._time_slices = time_slices
        self._bytes_max = bytes_max
        self._refusals = refusals
        self._loop = asyncio.get_running_loop()
        self._streams: dict[int, _Stream] = {}
        self._refused: set[int] = set()
        """The streams that were reset during the current socket read. Their remaining data in that read is ignored."""
        self._waiting: dict[int, int] = {}
        """Streams that wait for the rest of a call, each with a unique serial number."""
        self._waiting_bytes = self._serial = self._unread = self._exempt = 0
        self._transport: asyncio.Transport
        self._full = self._paused = self._flush_scheduled = self._closed = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = configure_socket(transport)
        self._time_slices.address = address_of(transport)

    @property
    def unfinished(self) -> tuple[int, int]:
        return next(iter(self._waiting.values()), OUR_TURN), self._waiting_bytes

    @property
    def unsent_bytes(self) -> int:
        return self._session.unsent_bytes + self._transport.get_write_buffer_size()

    # Receiving

    def data_received(self, data: bytes) -> None:
        if not data or self._closed:
            return
        self._refused.clear()
        # No flush needs to be scheduled: this method flushes at its end, with all the replies that are ready by then.
        self._flush_scheduled = True
        try:
            for number, chunk in self._session.feed(data):
                if chunk is None:
                    self._close_stream(number)
                elif number not in self._refused:
                    self._on_chunk(number, chunk)
        except DecodeError as error:
            self._refusals.log(self._transport, str(error))
            self._transport.abort()
            return
        self._flush()

    def _on_chunk(self, number: int, chunk: bytes) -> None:
        stream = self._streams.get(number)
        if stream is None:
            stream = self._streams[number] = _Stream(self._bytes_max)
        stream.reader.feed(chunk)
        stream.received += len(chunk)
        self._waiting_bytes += len(chunk)
        self._schedule(partial(self._advance, number, stream))

    def _schedule(self, work: Callable[[], None]) -> None:
        if self._time_slices.is_over():
            self._time_slices.later(work)
        else:
            self._time_slices.run(work)

    def _advance(self, number: int, stream: _Stream) -> None:
        """Starts the stream's next call, unless the stream is closed or busy."""
        if self._streams.get(number) is not stream or stream.is_busy:
            return
        try:
            if stream.reader.is_complete():
                stream.is_busy = True
                self._waiting.pop(number, None)
                self._schedule(partial(self._begin, number, stream))
            else:
                if stream.reader.waiting_bytes and number not in self._waiting:
                    self._serial += 1
                    self._waiting[number] = self._serial
                self._update_window(number, stream)
        except DecodeError as error:
            self._refuse(number, error)

    def _update_window(self, number: int, stream: _Stream) -> None:
        self._session.take(number, stream.received)
        stream.received = 0
        self._flush_soon()

    def _begin(self, number: int, stream: _Stream) -> None:
        if self._streams.get(number) is not stream:
            return
        try:
            call = stream.reader.next()
        except DecodeError as error:
            self._refuse(number, error)
            return
        self._waiting_bytes -= call.size
        serving = self._dispatcher.begin(call, self._time_slices, partial(self._on_reply, number, stream))
        if stream.is_busy:
            stream.serving = serving

    def _refuse(self, number: int, error: DecodeError) -> None:
        self._refusals.log(self._transport, str(error))
        self._refused.add(number)
        self._close_stream(number)
        self._session.reset(number)
        self._flush_soon()

    def _on_reply(self, number: int, stream: _Stream, data: Reply) -> None:
        stream.serving, stream.is_busy = None, False
        if self._streams.get(number) is stream:
            self._session.send(number, data)
            if len(data) > UNREAD_BYTES:
                self._exempt = max(self._exempt, len(data))
            if stream.reader.waiting_bytes:
                self._flush_soon()
                self._time_slices.later(partial(self._advance, number, stream))
            else:
                self._update_window(number, stream)

    def _close_stream(self, number: int) -> None:
        stream = self._streams.pop(number, None)
        if stream is None:
            return
        self._waiting.pop(number, None)
        self._waiting_bytes -= stream.reader.waiting_bytes
        if stream.serving is not None:
            stream.serving.cancel()
            stream.serving = None

    # Sending

    def _flush_soon(self) -> None:
        if not self._flush_scheduled and not self._closed:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_scheduled = False
        if self._closed:
            return
        try:
            data = self._session.to_send()
            if data:
                self._transport.write(data)
        except Exception:  # Some outgoing bytes may be lost, so the connection cannot go on.
            self._transport.abort()
            raise
        unread = self._session.unsent_bytes
        if unread != self._unread:
            self._unread, self._exempt = unread, min(self._exempt, unread, EXEMPT_BYTES_MAX)
            self.unread_changed(self._session.moves, unread)
        self._apply_backpressure()

    def _apply_backpressure(self) -> None:
        paused = self._full or self._unread - self._exempt > UNREAD_BYTES
        if paused != self._paused:
            self._paused = paused
            if paused:
                self._time_slices.hold()
            else:
                self._time_slices.release()

    def pause_writing(self) -> None:
        self._full = True
        self._transport.pause_reading()
        self._apply_backpressure()

    def resume_writing(self) -> None:
        self._full = False
        self._unread = -1  # This makes the next flush call `unread_changed` again.
        self._transport.resume_reading()
        self._apply_backpressure()
        self._flush_soon()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closed = True
        for number in list(self._streams):
            self._close_stream(number)
        if self._paused:
            self._time_slices.release()
