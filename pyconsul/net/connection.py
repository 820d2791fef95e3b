"""A connection with message frames. All frames of one event loop iteration are sent together."""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Callable
from typing import cast

from pyconsul.errors import DecodeError
from pyconsul.net.admission import peer_of
from pyconsul.net.frames import FrameReader
from pyconsul.net.silence import end_when_silent
from pyconsul.system.time_slices import Turns

UNSENT_BYTES_MAX = 32 * 1024 * 1024
"""Past this, ``send`` refuses: the peer does not keep up, and memory is bounded."""

FRAMES_PER_TURN = 64
"""One connection handles so many frames; then others, and what is due, get their turn."""

WRITE_BYTES = 256 * 1024
"""So much is written at once: more would hold up the event loop."""

SILENT_SECONDS_MAX = 10
"""Past this, a peer whose host confirms nothing is given up. Gossip finds ways around a broken link, so it does not
notice."""


def prepared(transport: asyncio.BaseTransport) -> asyncio.Transport:
    """That of a new connection. Over TCP it sends at once, and ends when the other host is silent."""
    sock = transport.get_extra_info("socket")
    if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        end_when_silent(sock, SILENT_SECONDS_MAX)
    # uvloop's transports are no subclasses of asyncio's, only their equals.
    return cast(asyncio.Transport, transport)


class Dialled(asyncio.Protocol):
    """The dialling end of a connection, which says by itself what protocol it speaks."""

    @property
    def closed(self) -> bool:
        raise NotImplementedError

    def close(self, reason: str = "closed here") -> None:
        """Closes at once."""
        raise NotImplementedError


class FrameConnection(Dialled):
    """The dialling or accepting end of a framed connection.

    ``on_frames(connection, payloads)`` and ``on_close(connection, reason)`` are called from the event loop; after
    ``on_close`` neither is called again. A payload that the handler refuses with DecodeError closes the connection.

    ``answers``: the peer has to read what was sent before more is taken from it. For the accepting end only: two ends
    that both wait for the other would wait for ever.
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
        self._flush_scheduled = self._full = self._behind = False
        self._transport: asyncio.Transport | None = None
        self._closed = False
        self._waiting: list[bytes] = []  # payloads for the next turns
        self._going_on = False
        self.turns: Turns | None = None
        """Work for the peer. It waits until what was sent before is on its way."""
        self.answers = False
        self.from_server = True
        """False if certificates are checked, and the peer's is not that of a server."""
        self.unread_changed: Callable[[int, int], None] = lambda number, size: None
        """Never called: nothing waits here but for the socket."""
        self.peer = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport = prepared(transport)
        self.peer = peer_of(transport)
        if self._outgoing:
            self._flush()

    def data_received(self, data: bytes) -> None:
        try:
            payloads = self._reader.feed(data)
        except DecodeError as error:
            self.close(str(error))
            return
        if self._waiting:
            self._waiting += payloads
        elif payloads:
            self._hand_over(payloads)

    def _hand_over(self, payloads: list[bytes]) -> None:
        if len(payloads) > FRAMES_PER_TURN:
            payloads, self._waiting = payloads[:FRAMES_PER_TURN], payloads[FRAMES_PER_TURN:]
            self._read_or_wait()
        try:
            self._on_frames(self, payloads)
        except DecodeError as error:
            self.close(str(error))

    def _go_on(self) -> None:
        self._going_on = False
        if not self._closed and not self._must_read_first:
            waiting, self._waiting = self._waiting, []
            self._hand_over(waiting)
            self._read_or_wait()

    @property
    def _must_read_first(self) -> bool:
        return self._behind and self.answers

    def _read_or_wait(self) -> None:
        if self._transport is None or self._closed:
            return
        if self._waiting or self._must_read_first:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()
        if self._waiting and not self._must_read_first and not self._going_on:
            self._going_on = True
            self._loop.call_soon(self._go_on)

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
            if self.turns is not None:
                self.turns.release()

    @property
    def closed(self) -> bool:
        return self._closed

    @property
    def unfinished(self) -> tuple[int, int]:
        """The number of the frame that is arriving, and how many bytes of it are there."""
        return self._reader.complete, self._reader.unfinished_bytes

    @property
    def unsent_bytes(self) -> int:
        """What waits here for the peer to read."""
        return self._outgoing_bytes + (self._transport.get_write_buffer_size() if self._transport is not None else 0)

    def send(self, payload: bytes) -> bool:
        """Queues one frame for the end of this loop turn. False: closed, or the peer does not keep up."""
        if self._closed or self.unsent_bytes > UNSENT_BYTES_MAX:
            return False
        self._outgoing.append(len(payload).to_bytes(4, "big"))
        self._outgoing.append(payload)
        self._outgoing_bytes += len(payload) + 4
        self._flush_soon()
        if self._outgoing_bytes > WRITE_BYTES:
            self._fall_behind()
        return True

    def _fall_behind(self) -> None:
        if not self._behind:
            self._behind = True
            if self.turns is not None:
                self.turns.hold()
            self._read_or_wait()

    def _catch_up(self) -> None:
        if self._behind and not self._full and not self._outgoing:
            self._behind = False
            if self.turns is not None:
                self.turns.release()
            self._read_or_wait()

    def _flush_soon(self) -> None:
        if not self._flush_scheduled and not self._full:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_scheduled = False
        transport, outgoing = self._transport, self._outgoing
        if transport is None or self._closed or not outgoing:
            return
        if self._outgoing_bytes <= WRITE_BYTES:  # as nearly always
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
