"""A server port with scripted responses, and the RPC of a client agent that knows such servers."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from pyconsul.api.router import Router
from pyconsul.api.routes import ROUTES
from pyconsul.net.frames import RPC_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.rpc import RpcServer
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import CHUNK_BYTES, HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import Chunks, HttpService, OnHttpAnswer
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from tests.support.seeds import seeded_random


def info(name: str, port: int) -> ServerInfo:
    return ServerInfo(name, name, "dc1", "127.0.0.1", port, 0, False, False, "3", "1.16.1", 1)


class Answering:
    def __init__(self) -> None:
        self.cancelled = False
        self.hurried = False

    def cancel(self) -> None:
        self.cancelled = True

    def hurry(self) -> None:
        self.hurried = True


class FakeServer:
    """Answers ``/now…`` at once with ``status`` and ``body``, ``/pieces`` with all of ``pieces``, ``/sum`` with the
    size of what was sent, everything else never; remembers what it was asked."""

    def __init__(self, name: str, logger: Any) -> None:
        self.name = name
        self.status, self.body = 200, name.encode()
        self.pieces: list[bytes] = []
        self.taken = 0
        """So many pieces were fetched, or taken of what was sent."""
        self.closed = False
        self.tasks: list[asyncio.Task[None]] = []
        self.calls: list[HttpCall] = []
        self.waiting: list[tuple[Answering, OnHttpAnswer]] = []
        self.rpc = RpcServer()
        self.service = HttpService(self.serve, TimeSlices(SystemClock()))
        self.service.register(self.rpc)
        self.listener = Listener(logger)
        self.listener.protocols[RPC_PROTOCOL] = self.rpc.accept
        self.port = 0

    def serve(
        self, call: HttpCall, time_slices: TimeSlices, body: AsyncIterator[bytes] | None, done: OnHttpAnswer
    ) -> Answering:
        self.calls.append(call)
        answering = Answering()
        if call.target.startswith(b"/now"):
            done(HttpAnswer(self.status, b"", False, self.body), None)
        elif call.target == b"/pieces":
            done(HttpAnswer(200, b"", False, b"", True), self.body_in_pieces())
        elif body is not None:
            self.tasks.append(asyncio.get_running_loop().create_task(self.add_up(body, done)))
        else:
            self.waiting.append((answering, done))
        return answering

    async def body_in_pieces(self) -> Chunks:
        try:
            for piece in self.pieces:
                self.taken += 1
                yield piece
        finally:
            self.closed = True

    async def add_up(self, body: AsyncIterator[bytes], done: OnHttpAnswer) -> None:
        size = 0
        async for piece in body:
            assert len(piece) <= CHUNK_BYTES
            self.taken += 1
            size += len(piece)
        done(HttpAnswer(200, b"", False, b"%d" % size), None)


def client_of(*servers: ServerInfo, hold_seconds: float = 5.0) -> ClientRpc:
    known = ServerList(seeded_random(1))
    for server in servers:
        known.update([*known._servers, server])
    return ClientRpc(known, SystemClock(), seeded_random(2), hold_seconds)


def forward(rpc: ClientRpc, method: bytes, target: bytes, body: bytes = b"") -> list[Any]:
    """Sends a request as its endpoint declares. The returned list gets its result and its streamed body."""
    results: list[Any] = []
    route, _ = Router(ROUTES).find(target.partition(b"?")[0])
    declared = route.endpoints[method].declared.forwarding
    rpc.http("client", method, target, {}, body, len(body), lambda *result: results.extend(result), None, declared)
    return results
