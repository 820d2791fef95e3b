"""Connects ``connection.Connection`` with a socket, timers and the application."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import aclosing
from typing import TYPE_CHECKING, cast

from pyconsul.errors import PyconsulError
from pyconsul.net.direct import DirectWriter
from pyconsul.net.http.connection import ANSWER, BODY, CLOSED, HEAD, UPLOAD, Connection
from pyconsul.net.http.encoder import as_stream
from pyconsul.net.http.large_answers import LARGE_BYTES
from pyconsul.net.http.request import READ_METHODS, without_token
from pyconsul.net.http.response import Deferred, Response, StreamedResponse
from pyconsul.net.http.upload import Upload

if TYPE_CHECKING:
    from pyconsul.net.http.server import HttpServer

log = logging.getLogger("agent.http")

OUT_MAX = 16
"""So many answers to one client go out together."""
READ_AHEAD_BYTES = 65_536
"""What a client may send behind a request that is being answered; then its socket is not read."""
LINGER_SECONDS = 0.5
"""How long a closing connection still takes in what the client sends, so that it reads the answer first."""


class HttpProtocol(asyncio.Protocol):
    """One client connection.

    ``_answer`` or ``_stream`` is the response that the client waits for. ``_full``: the client does not read what was
    sent.
    """

    __slots__ = (
        "_answer", "_app", "_began_s", "_came_s", "_drained", "_ended", "_eof", "_from", "_full", "_holds", "_http",
        "_is_plain", "_loop", "_must_wait", "_out", "_outbox", "_reads", "_send", "_server", "_serving",
        "_stream", "_task", "_transport", "_turns", "_upload", "_waits_since_s", "counted", "stuck_bytes",
        "stuck_since_s",
    )  # fmt: skip

    def __init__(self, server: HttpServer) -> None:
        self._server = server
        self._outbox = server.outbox
        self._app = server.app
        self._loop = server.loop
        self._turns = server.app.turns
        self._http = Connection(server.app)
        self._transport: asyncio.Transport | None = None
        self._send: Callable[[bytes], None]
        self._is_plain = False
        self._from = ""
        self._answer: Deferred | None = None
        self._stream: StreamedResponse | None = None
        self._task: asyncio.Task[None] | None = None
        self._upload: Upload | None = None
        self._drained: asyncio.Future[None] | None = None
        self._out: list[bytes] = []
        self._began_s = 0.0
        """When the current request came; 0 between requests."""
        self._serving = self._must_wait = self._full = self._eof = self._ended = False
        self._holds = False
        self._reads = True
        self._waits_since_s = self._came_s = 0.0
        """Since when the rest of a request is awaited (0: it is not), and when something of it came last."""
        self.counted = False
        self.stuck_since_s = 0.0
        self.stuck_bytes = 0

    # The transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport = self._transport = cast(asyncio.Transport, transport)
        self._is_plain = transport.get_extra_info("socket") is not None and not transport.get_extra_info("sslcontext")
        self._send = DirectWriter(transport).write if self._is_plain else transport.write
        name = transport.get_extra_info("peername")
        if isinstance(name, tuple):
            self._http.peer = name[0]
            self._from = f"[{name[0]}]:{name[1]}" if ":" in name[0] else f"{name[0]}:{name[1]}"
        self._server.opened(self, self._http.peer, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._http.state = CLOSED
        self._out.clear()
        self._turns.later(self._leave)  # thousands may end at the same moment

    def _leave(self) -> None:
        self._server.closed(self, self._http.peer)
        answer, self._answer = self._answer, None
        if answer is not None and (self._http.request.method in READ_METHODS or self._upload is not None):
            answer.cancel()  # a change that has begun is carried out
        if self._task is not None:
            self._task.cancel()

    def data_received(self, data: bytes) -> None:
        """A single request is handled at once. Several are handled in a row when all sockets have been read: code runs
        much slower just after a system call.
        """
        if self._ended:
            return
        self._http.receive(data)
        if self._upload is not None:
            self._stop_waiting()  # until the handler wants more
            self._upload.received()
        if self._must_wait or not self._turns.is_first():
            self._wait_for_turn()
        else:
            self._serve_now()

    def eof_received(self) -> bool:
        """The client closed its sending side. Its requests are still answered, except for blocking reads."""
        self._eof = True
        if self._is_plain:
            self._serve()
        else:
            self._serve_now()  # with TLS there is no half of a connection: a later turn would find it closed
        stays = self._is_plain and not self._ended
        if stays:
            self._server.half_closed.add(self)
        return stays

    def close_if_abandoned(self) -> None:
        """A read may have begun to wait for news only after its client had closed its sending side."""
        if self._answer is not None and not self._full and self._is_abandoned():
            self._close()

    def _is_abandoned(self) -> bool:
        """After the client closed its sending side: whether only a blocking read, or nothing, is left to answer."""
        if self._http.state is UPLOAD:
            return self._upload is None or self._upload.waits
        if self._http.state is not ANSWER:
            return True
        answer, stream = self._answer, self._stream
        if stream is not None:
            return stream.hurry is not None
        return answer is not None and answer.waits_for_news

    def pause_writing(self) -> None:
        self._full = True
        self._server.stuck.add(self)
        self.stuck_since_s = self._loop.time()
        self._server.unread.update(self, 0, self.unsent_bytes, self.stuck_since_s)

    def resume_writing(self) -> None:
        self._full = False
        self._server.stuck.discard(self)
        self._server.unread.forget(self)
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)
        self._serve()

    @property
    def unsent_bytes(self) -> int:
        return self._transport.get_write_buffer_size() if self._transport is not None else 0

    # Requests

    def _serve(self) -> None:
        """Handles the received requests, now or after the clients that wait already."""
        if self._serving:
            return
        if self._must_wait or self._turns.is_over():
            self._wait_for_turn()
        else:
            self._serve_now()

    def _wait_for_turn(self) -> None:
        if not self._must_wait:
            self._must_wait = True
            self._turns.later(self._serve_now)
            if not self._began_s:
                self._began_s = self._turns.began_s
        if self._http.unread_bytes > READ_AHEAD_BYTES and self._reads:
            self._read(False)

    def _serve_now(self) -> None:
        """Handles requests one after the other, at least one. This is the only place that calls the application."""
        self._must_wait = False
        if self._ended:
            return
        self._serving = True
        http, turns = self._http, self._turns
        while not (http.all_read or self._full):
            event = http.next_event()
            if event is None:
                break
            if isinstance(event, bytes):
                if event:
                    self._out.append(event)
                elif turns.is_over():
                    self._serving = False
                    self._wait_for_turn()
                    return
                continue
            if self._waits_since_s:
                self._stop_waiting()
            if not self._began_s:
                self._began_s = turns.began_s
            if http.state is UPLOAD:
                event.stream = self._upload = Upload(http, self._want_more)
            answer = self._app.handle(event)
            if isinstance(answer, Response):
                self._answered(answer)
            else:
                if event.body and len(event.body) > LARGE_BYTES:
                    turns.end()  # the log and the other servers get it at the end of this one
                self._answer = answer
                answer.then(self._answered)
                if self._answer is not None:
                    if http.ends:  # the server stops
                        self._answer.hurry()
                    break
            if not http.all_read:
                if len(self._out) >= OUT_MAX:
                    self.write_out()  # where the client does not read, this stops the taking of further requests
                if turns.is_over():
                    self._serving = False
                    self._wait_for_turn()
                    return
        self._serving = False
        self._settle()

    def _settle(self) -> None:
        """Updates socket and timers after requests were parsed and answered."""
        if self._out:
            self._outbox.add(self)
        http = self._http
        if http.all_read and self._reads and not (self._eof or http.state is CLOSED or http.large_bytes):
            if self._holds:
                self._holds = False
                self._server.unfinished.forget(self)
            return  # as nearly always
        state = http.state
        if state is CLOSED or (self._eof and not self._full and self._is_abandoned()):
            self._close()
            return
        if state is BODY or http.in_head:
            self._wait_for_client()
        if (http.unread_bytes <= READ_AHEAD_BYTES) is not self._reads:
            self._read(not self._reads)
        self._holds = True
        self._server.unfinished.update(self, 0, http.held_bytes, self._loop.time())

    def _read(self, reads: bool) -> None:
        self._reads = reads
        if self._transport is None:
            return
        if reads:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def _want_more(self) -> None:
        """Called when the handler of an upload waits for more of the body."""
        invitation = self._http.invite()
        if invitation:
            self._out.append(invitation)
        self._settle()
        self._wait_for_client()

    def _wait_for_client(self) -> None:
        self._came_s = self._loop.time()
        if not self._waits_since_s:
            self._waits_since_s = self._came_s
            self._server.reading.add(self)

    def _stop_waiting(self) -> None:
        self._waits_since_s = 0.0
        self._server.reading.discard(self)

    def is_too_slow(self, now: float) -> bool:
        """Whether the client takes too long to send the rest of its request.

        Time during which the server did not read does not count.
        """
        settings = self._app.settings
        waited_s = now - self._waits_since_s
        if self._http.in_head:
            return waited_s > settings.header_timeout_s
        if now - self._came_s > settings.body_idle_timeout_s:
            return True
        return self._http.state is BODY and waited_s > settings.body_timeout_s

    # Answers

    def _answered(self, response: Response) -> None:
        """The response to the current request is ready."""
        self._answer = self._upload = None
        if self._transport is None:
            return
        http = self._http
        if type(response) is not Response or (len(response.body) > LARGE_BYTES and http.request.method != b"HEAD"):
            response = self._stream = as_stream(http.request, response)
            self._out.append(http.begin_answer(response))
            self._outbox.add(self)  # the first piece may take long
            self._task = self._loop.create_task(self._send_pieces(response))
            return
        self._out.append(http.answer(response))
        self._finished()
        if not self._serving:
            self._go_on()

    async def _send_pieces(self, response: StreamedResponse) -> None:
        http = self._http
        try:
            async with aclosing(response.pieces) as pieces:
                async for piece in pieces:
                    if piece:
                        self._out.append(http.piece(piece))
                        self.write_out()
                    await self._turns.next()
                    if self._full:
                        self._drained = self._loop.create_future()
                        await self._drained
            self._out.append(http.end_answer())
        except Exception as error:
            trace = None if isinstance(error, PyconsulError) else error  # a server that went away is no mistake here
            log.error("Response aborted: url=%s error=%r", without_token(http.request.target), error, exc_info=trace)
            self.abort()
            return
        self._task = self._stream = None
        self._finished()
        self._go_on()

    def _go_on(self) -> None:
        """Continues with the next request after a response that came later."""
        if self._http.all_read:
            self._settle()
        else:
            self._serve()

    def _finished(self) -> None:
        http = self._http
        request = http.request
        self._outbox.answered.append((request, self._began_s, self._from))
        if request.body or http.large_bytes:
            http.forget()
        self._began_s = 0.0

    def write_out(self) -> None:
        """Sends the queued data."""
        transport, out = self._transport, self._out
        if transport is None or not out:
            return
        data = b"".join(out)
        out.clear()
        self._send(data)

    # The end

    def _close(self) -> None:
        """Closes the connection.

        If the client is still sending, its data is read and dropped for a moment, so that it can read the response
        first.
        """
        transport = self._transport
        if transport is None or self._ended:
            return
        self._ended = True
        self._stop_waiting()
        self.write_out()
        if not self._http.cut_short:
            transport.close()
            return
        if not self._reads:
            self._read(True)
        if transport.can_write_eof():
            transport.write_eof()
        self._server.close_later(transport, LINGER_SECONDS)

    def finish(self) -> None:
        """Closes the connection after the response to what it has sent. Blocking reads are answered now."""
        http = self._http
        http.ends = True
        if http.state is HEAD:
            if not (self._must_wait or http.in_head or http.unread_bytes):
                self._close()
        elif self._answer is not None:
            self._answer.hurry()
        elif self._stream is not None and self._stream.hurry is not None:
            self._stream.hurry()

    def turn_away(self, answer: bytes) -> None:
        """Sends ``answer`` and closes the connection, without reading a request."""
        self._http.cut_short = True
        self._out.append(answer)
        self._close()

    def refuse(self, why: str) -> None:
        """Closes the connection at once, and logs the reason."""
        if self._transport is not None:
            self._server.refusals.tell(self._transport, why)
        self.abort()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()
