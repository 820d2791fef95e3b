"""Takes forwarded HTTP requests from client agents, and sends the answers (http_messages.py)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from typing import Protocol

from pyconsul.errors import DecodeError, OverloadedError
from pyconsul.net.connection import FrameConnection
from pyconsul.net.rpc import Reply, RpcFailure, RpcServer
from pyconsul.rpc.forwarding.http_messages import (
    HTTP_BODY,
    HTTP_CALL,
    HTTP_END,
    HTTP_PIECE,
    HttpAnswer,
    HttpCall,
    encode,
)
from pyconsul.server.rpc_methods import failure_of
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.time_slices import Turns

CALLS_MAX = 65_536
"""Requests of one client agent that are being answered at a time."""

log = logging.getLogger("agent.server")

Pieces = AsyncGenerator[bytes, None]


class Answering(Protocol):
    """A request that is being handled."""

    def cancel(self) -> None:
        """The client is gone. ``done`` will not be called."""

    def hurry(self) -> None:
        """Answers a blocking read now, as if its time had run out."""


Done = Callable[[HttpAnswer, Pieces | None], None]
"""Takes the answer, and its body if that is streamed; called at most once, perhaps within ``serve``."""

Serve = Callable[[HttpCall, Turns, AsyncIterator[bytes] | None, Done], Answering]
"""Gets the request, the turns of the client agent's connection, and the request's body if that is streamed."""


class ReceivedBody(AsyncIterator[bytes]):
    """The body of a request that a client agent sends in pieces."""

    def __init__(self) -> None:
        self._piece = b""
        self._last = False
        self._reply: Reply | None = None
        self._came: asyncio.Future[None] | None = None

    def put(self, piece: bytes, last: bool, reply: Reply) -> None:
        """Adds a piece. Raises DecodeError if it was not asked for."""
        if self._reply is not None or self._last:
            raise DecodeError("unexpected part of a request body")
        self._piece, self._last, self._reply = piece, last, reply
        if self._came is not None and not self._came.done():
            self._came.set_result(None)

    async def __anext__(self) -> bytes:
        while not self._piece:
            if self._last:
                raise StopAsyncIteration
            self._came = asyncio.get_running_loop().create_future()
            self.close()
            await self._came
        piece, self._piece = self._piece, b""
        return piece

    def close(self) -> None:
        """Answers the client agent's last call: the body is complete, or the rest is not needed."""
        reply, self._reply = self._reply, None
        if reply is not None:
            reply(None, b"")


class _Served:
    """A request, from its arrival until its response was fetched completely."""

    __slots__ = ("answering", "body", "fetching", "hurried", "pieces", "turns")

    def __init__(self, body: ReceivedBody | None, turns: Turns) -> None:
        self.body = body
        self.turns = turns
        self.answering: Answering | None = None
        self.pieces: Pieces | None = None
        self.fetching: asyncio.Task[None] | None = None
        self.hurried = False

    def cancel(self) -> None:
        answering, self.answering = self.answering, None
        if answering is not None:
            answering.cancel()
        if self.fetching is not None:
            self.fetching.cancel()
        elif self.pieces is not None:
            self.fetching = asyncio.get_running_loop().create_task(self.pieces.aclose())


def _forget(running: dict[int, _Served], number: int) -> None:
    """Who answers a request refers to it: without this, only Python's collector could free them, if it sees them."""
    served = running.pop(number, None)
    if served is not None:
        served.answering = None


class HttpService:
    """Handles the requests of client agents with ``serve``. Requests are dropped when their connection closes."""

    def __init__(self, serve: Serve, clock: Clock) -> None:
        self._serve = serve
        self._clock = clock
        self._turns = Turns(clock)
        """What the connections have in common."""
        self._served: dict[FrameConnection, dict[int, _Served]] = {}

    def register(self, rpc: RpcServer) -> None:
        rpc.register_connected(HTTP_CALL, self.on_call)
        rpc.register_connected(HTTP_BODY, self.on_body)
        rpc.register_connected(HTTP_PIECE, self.on_piece)
        rpc.register_connected(HTTP_END, self.on_end)
        rpc.on_close(self._on_close)

    @property
    def in_progress(self) -> int:
        return sum(map(len, self._served.values()))

    def on_call(self, connection: FrameConnection, call: HttpCall, reply: Reply) -> None:
        running = self._served.setdefault(connection, {})
        if len(running) >= CALLS_MAX:
            reply(failure_of(OverloadedError("too many requests of this client agent in progress")), b"")
            return
        if connection.turns is None:
            connection.turns = Turns(self._clock, self._turns)
        served = running[call.id] = _Served(ReceivedBody() if call.streamed else None, connection.turns)

        def done(answer: HttpAnswer, pieces: Pieces | None) -> None:
            served.pieces = pieces
            if pieces is None:
                _forget(running, call.id)
            if served.body is not None:
                served.body.close()
            reply(None, encode(answer))

        def begin() -> None:
            if self._served.get(connection) is not running or running.get(call.id) is not served:
                return  # nobody waits for the answer any more
            answering = self._serve(call, served.turns, served.body, done)
            if call.id in running:
                served.answering = answering
                if served.hurried:
                    answering.hurry()

        if served.turns.is_over():
            served.turns.later(begin)
        else:
            begin()

    def on_body(self, connection: FrameConnection, argument: tuple[int, bytes, bool], reply: Reply) -> None:
        number, piece, last = argument
        served = self._served.get(connection, {}).get(number)
        if served is None or served.body is None or served.pieces is not None:
            reply(RpcFailure("other", "nobody reads this body any more"), b"")
        else:
            served.body.put(piece, last, reply)

    def on_piece(self, connection: FrameConnection, number: int, reply: Reply) -> None:
        running = self._served.get(connection, {})
        served = running.get(number)
        if served is None or served.pieces is None or served.fetching is not None:
            reply(RpcFailure("other", "no such answer"), b"")
            return
        served.fetching = asyncio.get_running_loop().create_task(
            self._fetch(running, number, served, served.pieces, reply)
        )

    async def _fetch(
        self, running: dict[int, _Served], number: int, served: _Served, pieces: Pieces, reply: Reply
    ) -> None:
        try:
            await served.turns.next()
            piece = b""
            async for piece in pieces:
                if piece:
                    break
            else:
                piece = b""
        except asyncio.CancelledError:
            await pieces.aclose()  # it may not have begun, and nobody else can free what it holds
            raise
        except Exception as error:
            log.error("Response aborted", extra=pairs(error=error), exc_info=error)
            _forget(running, number)
            reply(RpcFailure("other", "the answer broke off"), b"")
            return
        served.fetching = None
        if not piece:
            _forget(running, number)
        reply(None, piece)

    def on_end(self, connection: FrameConnection, argument: tuple[int, bool], reply: Reply) -> None:
        number, hurry = argument
        running = self._served.get(connection, {})
        served = running.get(number)
        if served is not None and hurry:
            served.hurried = True
            if served.answering is not None:
                served.answering.hurry()
        elif served is not None:
            del running[number]
            served.cancel()
        reply(None, b"")

    def _on_close(self, connection: FrameConnection) -> None:
        for served in self._served.pop(connection, {}).values():
            served.cancel()
