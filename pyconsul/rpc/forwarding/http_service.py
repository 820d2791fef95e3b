"""Receives forwarded HTTP requests from client agents and sends the responses (http_messages.py)."""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from functools import partial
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
from pyconsul.server.peer_rpc.rpc_methods import failure_of
from pyconsul.system.failures import error_for_caller
from pyconsul.system.limits import limit_reached
from pyconsul.system.log import pairs
from pyconsul.system.time_slices import TimeSlices

CALLS_MAX = 65_536
"""The limit of requests in flight per client agent."""

log = logging.getLogger("agent.server")

Chunks = AsyncGenerator[bytes]


class RequestHandle(Protocol):
    """A request that is being handled."""

    def cancel(self) -> None:
        """Cancels the request because its client is gone. The response callback will not be called."""

    def hurry(self) -> None:
        """Ends a blocking query now, as if it had timed out."""


OnHttpAnswer = Callable[[HttpAnswer, Chunks | None], None]
"""A callback that takes the response, and its body if that is streamed. It is called at most once, possibly before
``serve`` returns."""

Serve = Callable[[HttpCall, TimeSlices, AsyncIterator[bytes] | None, OnHttpAnswer], RequestHandle]
"""A function that handles a forwarded request. It takes the request, the time slices of the client agent's connection,
the request body if that is streamed, and the response callback."""


class ReceivedBody(AsyncIterator[bytes]):
    """A request body that a client agent streams."""

    def __init__(self) -> None:
        self._piece = b""
        self._last = False
        self._reply: Reply | None = None
        self._arrived: asyncio.Future[None] | None = None

    def put(self, chunk: bytes, last: bool, reply: Reply) -> None:
        """Adds a chunk. Raises DecodeError if none was expected."""
        if self._reply is not None or self._last:
            raise DecodeError("unexpected part of a request body")
        self._piece, self._last, self._reply = chunk, last, reply
        if self._arrived is not None and not self._arrived.done():
            self._arrived.set_result(None)

    async def __anext__(self) -> bytes:
        while not self._piece:
            if self._last:
                raise StopAsyncIteration
            self._arrived = asyncio.get_running_loop().create_future()
            self.close()
            await self._arrived
        chunk, self._piece = self._piece, b""
        return chunk

    def close(self) -> None:
        """Acknowledges the last chunk: the next one is wanted, the body is complete, or the rest is not needed."""
        reply, self._reply = self._reply, None
        if reply is not None:
            reply(None, b"")


class _InFlight:
    """A request, from its arrival until its response was fetched completely."""

    __slots__ = ("body", "chunks", "fetching", "handle", "hurried", "time_slices")

    def __init__(self, body: ReceivedBody | None, time_slices: TimeSlices) -> None:
        self.body = body
        self.time_slices = time_slices
        self.handle: RequestHandle | None = None
        self.chunks: Chunks | None = None
        self.fetching: asyncio.Task[None] | None = None
        self.hurried = False

    def cancel(self) -> None:
        handle, self.handle = self.handle, None
        if handle is not None:
            handle.cancel()
        if self.fetching is not None:
            self.fetching.cancel()
            # Break a reference cycle: this request holds the task, the task will hold its CancelledError, and that
            # error's traceback refers to this request.
            self.fetching = None
        elif self.chunks is not None:
            self.fetching = asyncio.get_running_loop().create_task(self.chunks.aclose())


def _forget(running: dict[int, _InFlight], number: int) -> None:
    """Drops a request and breaks the reference cycle with its handler, so that both are freed without the garbage
    collector.
    """
    request = running.pop(number, None)
    if request is not None:
        request.handle = None


class HttpService:
    """Handles the requests of client agents with ``serve``. Requests are dropped when their connection closes."""

    def __init__(self, serve: Serve, time_slices: TimeSlices) -> None:
        self._serve = serve
        self._time_slices = time_slices
        """The scheduler from which each connection gets its share of the event loop."""
        self._in_flight: dict[FrameConnection, dict[int, _InFlight]] = {}

    def register(self, rpc: RpcServer) -> None:
        rpc.register_connected(HTTP_CALL, self.on_call)
        rpc.register_connected(HTTP_BODY, self.on_body)
        rpc.register_connected(HTTP_PIECE, self.on_piece)
        rpc.register_connected(HTTP_END, self.on_end)
        rpc.on_close(self._on_close)

    def on_call(self, connection: FrameConnection, call: HttpCall, reply: Reply) -> None:
        running = self._in_flight.setdefault(connection, {})
        if len(running) >= CALLS_MAX:
            limit_reached("rpc.requests", CALLS_MAX, f"further requests of {connection.peer} are refused")
            reply(failure_of(OverloadedError("too many requests of this client agent in progress")), b"")
            return
        time_slices = connection.time_slices_under(self._time_slices)
        request = running[call.id] = _InFlight(ReceivedBody() if call.streamed else None, time_slices)

        def done(answer: HttpAnswer, chunks: Chunks | None) -> None:
            request.chunks = chunks
            if chunks is None:
                _forget(running, call.id)
            if request.body is not None:
                request.body.close()
            reply(None, encode(answer))

        def begin() -> None:
            if self._in_flight.get(connection) is not running or running.get(call.id) is not request:
                return  # The request was cancelled while it waited for its turn.
            try:
                handle = self._serve(call, request.time_slices, request.body, done)
            except Exception as error:
                _forget(running, call.id)
                reply(failure_of(error_for_caller("a forwarded request", error)), b"")
                return
            if call.id in running:
                request.handle = handle
                if request.hurried:
                    handle.hurry()

        if request.time_slices.is_over():
            request.time_slices.later(begin)
        else:
            request.time_slices.run(begin)

    def on_body(self, connection: FrameConnection, argument: tuple[int, bytes, bool], reply: Reply) -> None:
        number, chunk, last = argument
        request = self._in_flight.get(connection, {}).get(number)
        if request is None or request.body is None or request.chunks is not None:
            reply(RpcFailure("other", "nobody reads this body any more"), b"")
        else:
            request.body.put(chunk, last, reply)

    def on_piece(self, connection: FrameConnection, number: int, reply: Reply) -> None:
        running = self._in_flight.get(connection, {})
        request = running.get(number)
        if request is None or request.chunks is None or request.fetching is not None:
            reply(RpcFailure("other", "no such answer"), b"")
            return
        request.fetching = asyncio.get_running_loop().create_task(
            request.time_slices.charged(self._fetch(connection, running, number, request, request.chunks, reply))
        )

    async def _fetch(
        self, connection: FrameConnection, running: dict[int, _InFlight], number: int, request: _InFlight,
        chunks: Chunks, reply: Reply,
    ) -> None:  # fmt: skip
        try:
            await request.time_slices.next()
            chunk = b""
            async for chunk in chunks:
                if chunk:
                    break
            else:
                chunk = b""
        except asyncio.CancelledError:
            await chunks.aclose()  # The generator may not have started, and nothing else would release its resources.
            raise
        except Exception as error:
            log.error("Response aborted", extra=pairs(error=error), exc_info=error)
            _forget(running, number)
            reply(RpcFailure("other", "the answer broke off"), b"")
            return
        request.fetching = None
        if not chunk:
            _forget(running, number)
        if connection.is_behind:
            # One change wakes all streams at once. Together, their chunks could overflow the send buffer, which would
            # disconnect the agent. So the reply waits for a time slice, which a connection does not get while its peer
            # is behind with reading.
            request.time_slices.later(partial(reply, None, chunk))
        else:
            reply(None, chunk)

    def on_end(self, connection: FrameConnection, argument: tuple[int, bool], reply: Reply) -> None:
        number, hurry = argument
        running = self._in_flight.get(connection, {})
        request = running.get(number)
        if request is not None and hurry:
            request.hurried = True
            if request.handle is not None:
                request.handle.hurry()
        elif request is not None:
            del running[number]
            request.cancel()
        reply(None, b"")

    def _on_close(self, connection: FrameConnection) -> None:
        for request in self._in_flight.pop(connection, {}).values():
            request.cancel()
