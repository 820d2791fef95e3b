"""A connection with message frames. The frames of one event loop iteration are sent together."""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Callable
from typing import cast

from pyconsul.errors import DecodeError
from pyconsul.net.admission import address_of, peer_of
from pyconsul.net.frames import FrameReader
from pyconsul.net.keepalive import set_optional, set_user_timeout
from pyconsul.net.retransmission import InFlight, in_flight, limit_backoff, undelivered_bytes
from pyconsul.system.failures import INTERNAL, report
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

UNSENT_BYTES_MAX = 32 * 1024 * 1024
"""Past this, ``send`` refuses: the peer does not keep up, and memory is bounded."""

LARGE_FRAME_BYTES = 4096

FRAMES_PER_ITERATION = 64
"""Frames that one connection handles per event loop iteration; then other connections and timers run."""

WRITE_BYTES = 256 * 1024
"""The most that is written at once: more would block the event loop."""

USER_TIMEOUT_SECONDS = 10
"""The connection is dropped if the peer's host acknowledges nothing for this long. Gossip routes around a broken link,
so it would not notice.
"""


def configure_socket(transport: asyncio.BaseTransport) -> asyncio.Transport:
    """Sets a new connection's socket options: TCP_NODELAY, keepalive, the user timeout and those of retransmission."""
    sock = transport.get_extra_info("socket")
    if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6):
        set_optional(sock, socket.IPPROTO_TCP, "TCP_NODELAY", 1)
        set_user_timeout(sock, USER_TIMEOUT_SECONDS)
        limit_backoff(sock)
    # uvloop's transports have the interface of asyncio's, but are not subclasses.
    return cast(asyncio.Transport, transport)


class OutboundProtocol(asyncio.Protocol):
    """The client side of a connection to a server port. It sends its protocol byte itself."""

    below_tls: asyncio.Transport | None = None
    """The TCP transport, whose write buffer a TLS transport does not count."""

    @property
    def closed(self) -> bool:
        raise NotImplementedError

    def close(self, reason: str = "closed here") -> None:
        """Closes at once."""
        raise NotImplementedError


class FrameConnection(OutboundProtocol):
    """The client or server side of a framed connection.

    ``on_frames(connection, payloads)`` and ``on_close(connection, reason)`` are called from the event loop; after
    ``on_close`` neither is called again. A payload that the handler rejects with DecodeError closes the connection.

    ``answers``: backpressure: reading pauses until the peer has read what was sent. Server side only: on both sides it
    could deadlock.
    """

    def __init__(
        self,
        on_frames: Callable[[FrameConnection, list[bytes]], None],
        on_close: Callable[[FrameConnection, str], None],
        hello: bytes = b"",
    ) -> None:
        self._on_frames = on_frames
        self._on_close = on_close
        self._reader = FrameReader()
        self._loop = asyncio.get_running_loop()
        self._outgoing: deque[bytes] = deque([hello] if hello else ())
        self._outgoing_bytes = len(hello)
        self._flush_scheduled = self._full = False
        self.is_behind = False
        """More was sent than the socket has taken, so further output should wait."""
        self._transport: asyncio.Transport | None = None
        self._closed = False
        self._waiting: list[bytes] = []  # payloads for later iterations
        self._dispatch_scheduled = False
        self.time_slices: TimeSlices | None = None
        """Work for the peer. It is paused while the write buffer is full."""
        self.answers = False
        self.reports_progress = False
        """``on_frames`` is also called without payloads, when more of a large frame has arrived."""
        self.from_server = True
        """False if certificates are verified, and the peer's is not that of a server."""
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        """Never called: the write buffer is the only buffer here."""
        self.peer = self.address = ""
        self.sent_bytes = self.received_bytes = 0
        """In total. ``sent_bytes`` includes what is still queued."""
        self.confirmed_bytes = 0
        """Of ``sent_bytes``, those before the last health poll that was answered: the peer's process has read them."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport = configure_socket(transport)
        self.peer, self.address = peer_of(transport), address_of(transport)
        if self._outgoing:
            self._flush()

    def time_slices_under(self, parent: TimeSlices) -> TimeSlices:
        """``time_slices``, which the first call creates."""
        if self.time_slices is None:
            self.time_slices = parent.child()
            self.time_slices.address = self.address
            if self.is_behind:
                self.time_slices.hold()
        return self.time_slices

    def data_received(self, data: bytes) -> None:
        self.received_bytes += len(data)
        try:
            payloads = self._reader.feed(data)
        except DecodeError as error:
            self.close(str(error))
            return
        if self._waiting:
            self._waiting += payloads
        elif payloads or (self.reports_progress and self._reader.unfinished_bytes > LARGE_FRAME_BYTES):
            self._dispatch(payloads)

    def _dispatch(self, payloads: list[bytes]) -> None:
        if len(payloads) > FRAMES_PER_ITERATION:
            payloads, self._waiting = payloads[:FRAMES_PER_ITERATION], payloads[FRAMES_PER_ITERATION:]
            self._update_reading()
        try:
            self._on_frames(self, payloads)
        except DecodeError as error:
            self.close(str(error))
        except Exception:  # the peer would wait for replies to the remaining frames
            self.close(INTERNAL)
            raise

    def _dispatch_waiting(self) -> None:
        self._dispatch_scheduled = False
        if not self._closed and not self._is_backpressured:
            waiting, self._waiting = self._waiting, []
            self._dispatch(waiting)
            self._update_reading()

    @property
    def _is_backpressured(self) -> bool:
        return self.is_behind and self.answers

    def _update_reading(self) -> None:
        if self._transport is None or self._closed:
            return
        if self._waiting or self._is_backpressured:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()
        if self._waiting and not self._is_backpressured and not self._dispatch_scheduled:
            self._dispatch_scheduled = True
            self._loop.call_soon(self._dispatch_waiting)

    def eof_received(self) -> bool | None:
        return None

    def connection_lost(self, exc: Exception | None) -> None:
        self._finish(str(exc) if exc else "EOF")

    def _finish(self, reason: str) -> None:
        if not self._closed:
            self._closed = True
            self._outgoing.clear()
            self._outgoing_bytes = 0
            self._on_close(self, reason)
            if self.time_slices is not None:
                self.time_slices.release()

    @property
    def closed(self) -> bool:
        return self._closed

    @property
    def unfinished(self) -> tuple[int, int]:
        """The sequence number of the partly received frame, and its bytes so far."""
        return self._reader.complete, self._reader.unfinished_bytes

    @property
    def unsent_bytes(self) -> int:
        """Bytes buffered for sending."""
        return self._outgoing_bytes + (self._transport.get_write_buffer_size() if self._transport is not None else 0)

    @property
    def delivered_bytes(self) -> int:
        """Of ``sent_bytes``, about so many have reached the peer's host, or a queue that cannot be seen from here."""
        if self._transport is None or (self.below_tls or self._transport).is_closing():
            return 0
        encrypted = 0 if self.below_tls is None else self.below_tls.get_write_buffer_size()
        return self.sent_bytes - self._outgoing_bytes - encrypted - undelivered_bytes(self._transport)

    @property
    def in_flight(self) -> InFlight | None:
        """What the kernel has taken, and the peer's host has not acknowledged."""
        sock = self._transport.get_extra_info("socket") if self._transport is not None else None
        return in_flight(sock) if sock is not None else None

    def send(self, payload: bytes) -> bool:
        """Queues one frame for the end of this loop iteration. False: closed, or the peer does not keep up."""
        if self._closed:
            return False
        if self.unsent_bytes > UNSENT_BYTES_MAX:
            limit_reached("rpc.unsent_bytes", UNSENT_BYTES_MAX, f"no more is sent to {self.peer} until it reads")
            return False
        size = len(payload)
        self._outgoing.append(size.to_bytes(4, "big"))
        self._outgoing.append(payload)
        self._outgoing_bytes += size + 4
        self.sent_bytes += size + 4
        self._flush_soon()
        if self._outgoing_bytes > WRITE_BYTES:
            self._fall_behind()
        return True

    def send_now(self, payload: bytes) -> None:
        """As ``send``, without waiting for the next loop iteration: for a caller that makes its own batches."""
        transport, size = self._transport, len(payload)
        if self._outgoing or self._full or size > LARGE_FRAME_BYTES or self._closed or transport is None:
            self.send(payload)
            return
        self.sent_bytes += size + 4
        try:
            if not transport.is_closing():
                transport.write(size.to_bytes(4, "big") + payload)
        except Exception as error:  # a part of the byte stream may be lost; the caller has other peers to serve
            report("writing to an agent", error)
            self.close(INTERNAL)

    def _fall_behind(self) -> None:
        if not self.is_behind:
            self.is_behind = True
            if self.time_slices is not None:
                self.time_slices.hold()
            self._update_reading()

    def _catch_up(self) -> None:
        if self.is_behind and not self._full and not self._outgoing:
            self.is_behind = False
            if self.time_slices is not None:
                self.time_slices.release()
            self._update_reading()

    def _flush_soon(self) -> None:
        if not self._flush_scheduled and not self._full:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_scheduled = False
        transport, outgoing = self._transport, self._outgoing
        if transport is None or self._closed or not outgoing:
            return
        try:
            if self._outgoing_bytes <= WRITE_BYTES:  # the common case
                data = b"".join(outgoing)
                outgoing.clear()
            else:
                taken, size = [], 0
                while outgoing and size < WRITE_BYTES:
                    taken.append(outgoing.popleft())
                    size += len(taken[-1])
                data = b"".join(taken)
            self._outgoing_bytes -= len(data)
            transport.write(data)
        except Exception:  # a part of the byte stream may be lost
            self.close(INTERNAL)
            raise
        if outgoing:
            self._flush_soon()
        self._catch_up()

    def pause_writing(self) -> None:
        self._full = True
        self._fall_behind()

    def resume_writing(self) -> None:
        self._full = False
        if self._outgoing:
            self._flush_soon()
        self._catch_up()

    def close(self, reason: str = "closed here") -> None:
        """Closes at once; what was not written is dropped."""
        if self._transport is not None:
            self._transport.abort()
        self._finish(reason)
