"""A connection with message frames. The frames of one event loop iteration are sent together."""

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
"""The send backlog above which ``send`` refuses frames. It bounds the memory used for a peer that reads too slowly."""

LARGE_FRAME_BYTES = 4096

FRAMES_PER_ITERATION = 64
"""Frames that one connection handles per event loop iteration; then other connections and timers run."""

WRITE_BYTES = 256 * 1024
"""About how many bytes are written to the transport at once. Larger writes would block the event loop."""

USER_TIMEOUT_SECONDS = 10
"""The TCP user timeout: a connection is dropped if the peer's host acknowledges nothing for this long.

Gossip would not detect a single broken link, because it routes around it.
"""


def configure_socket(transport: asyncio.BaseTransport) -> asyncio.Transport:
    """Sets a new connection's TCP options: TCP_NODELAY, keepalive, the user timeout and the retransmission backoff."""
    sock = transport.get_extra_info("socket")
    if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6):
        set_optional(sock, socket.IPPROTO_TCP, "TCP_NODELAY", 1)
        set_user_timeout(sock, USER_TIMEOUT_SECONDS)
        limit_backoff(sock)
    # uvloop's transports have the interface of asyncio's, but are not subclasses.
    return cast(asyncio.Transport, transport)


class OutboundProtocol(asyncio.Protocol):
    """The base class for outgoing connections to a server port. Subclasses send the protocol byte themselves."""

    below_tls: asyncio.Transport | None = None
    """The TCP transport beneath TLS, if any. The TLS transport's write buffer size does not include this one's."""

    @property
    def closed(self) -> bool:
        raise NotImplementedError

    def close(self, reason: str = "closed here") -> None:
        """Closes the connection immediately."""
        raise NotImplementedError


class FrameConnection(OutboundProtocol):
    """The client or server side of a connection that carries length-prefixed frames.

    ``on_frames(connection, payloads)`` and ``on_close(connection, reason)`` are called from the event loop; after
    ``on_close`` neither is called again. If ``on_frames`` raises DecodeError, the connection closes.

    Setting the attribute ``answers`` enables backpressure: reading pauses while output piles up (``is_behind``). Only
    the server side may set it, because the connection could deadlock if both sides did.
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
        """Whether output is piling up faster than the socket accepts it, so that senders should wait."""
        self._transport: asyncio.Transport | None = None
        self._closed = False
        self._waiting: list[bytes] = []  # Received payloads that later event loop iterations will dispatch.
        self._dispatch_scheduled = False
        self.time_slices: TimeSlices | None = None
        """The scheduler of the work done for this peer. It is paused while ``is_behind`` is true."""
        self.answers = False
        self.reports_progress = False
        """Whether to call ``on_frames`` with an empty list each time another part of a large frame arrives."""
        self.from_server = True
        """Whether the peer is trusted as a server. False only if certificates are verified and its own is not a
        server's.
        """
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        """The listener's callback for unread responses outside the write buffer. This class has none, so never calls
        it.
        """
        self.peer = self.address = ""
        self.sent_bytes = self.received_bytes = 0
        """The total bytes sent and received on this connection. ``sent_bytes`` includes bytes that are still queued."""
        self.confirmed_bytes = 0
        """How many of ``sent_bytes`` the peer's process is known to have read, as it answered a later health poll."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport = configure_socket(transport)
        self.peer, self.address = peer_of(transport), address_of(transport)
        if self._outgoing:
            self._flush()

    def time_slices_under(self, parent: TimeSlices) -> TimeSlices:
        """Returns the connection's ``TimeSlices`` scheduler, creating it as a child of ``parent`` on the first call."""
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
        except Exception:  # Close the connection, or the peer would keep waiting for replies to the remaining frames.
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
        """An estimate of how many of ``sent_bytes`` have reached the peer's host, or a queue that this host cannot
        see.
        """
        if self._transport is None or (self.below_tls or self._transport).is_closing():
            return 0
        encrypted = 0 if self.below_tls is None else self.below_tls.get_write_buffer_size()
        return self.sent_bytes - self._outgoing_bytes - encrypted - undelivered_bytes(self._transport)

    @property
    def in_flight(self) -> InFlight | None:
        """The kernel's account of the sent data that the peer's host has not acknowledged, or None if unavailable."""
        sock = self._transport.get_extra_info("socket") if self._transport is not None else None
        return in_flight(sock) if sock is not None else None

    def send(self, payload: bytes) -> bool:
        """Queues a frame, to be written at the end of this event loop iteration.

        Returns False, and drops the frame, if the connection is closed or too much unsent data has piled up.
        """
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
        """Writes a small frame immediately, for callers that batch their messages themselves.

        Falls back to ``send`` if the frame is large or earlier output is still waiting.
        """
        transport, size = self._transport, len(payload)
        if self._outgoing or self._full or size > LARGE_FRAME_BYTES or self._closed or transport is None:
            self.send(payload)
            return
        self.sent_bytes += size + 4
        try:
            if not transport.is_closing():
                transport.write(size.to_bytes(4, "big") + payload)
        # Part of the byte stream may be lost, so the connection must close. The error is not raised, because the caller
        # has other peers to serve.
        except Exception as error:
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
            if self._outgoing_bytes <= WRITE_BYTES:  # Usually, everything fits into one write.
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
        except Exception:  # Part of the byte stream may be lost, so the connection must close.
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
        """Closes the connection immediately, dropping any unsent data."""
        if self._transport is not None:
            self._transport.abort()
        self._finish(reason)
