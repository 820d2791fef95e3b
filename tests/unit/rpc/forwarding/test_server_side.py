"""What a server does for a client agent whose connection ends."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import AsyncIterator
from typing import Any

import msgspec

from pyconsul.model.history import Author
from pyconsul.net.rpc import RpcFailure
from pyconsul.rpc.forwarding.http_messages import CLIENT_HEADER, HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import Chunks, HttpService, OnHttpAnswer
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend


async def test_the_rate_of_an_agent_is_for_its_own_requests() -> None:
    backend, settings = LocalBackend(), agent_config(limits={"rpc_rate": 0.0, "rpc_max_burst": 0})
    http = ForwardedHttp(backend, settings, SystemClock(), seeded_random(1), Metrics())
    answers: list[HttpAnswer] = []
    call = HttpCall(1, "n", b"GET", b"/v1/catalog/nodes", {}, b"", None, False)
    http.serve(call, TimeSlices(SystemClock()), None, lambda answer, pieces: answers.append(answer))
    assert [answer.status for answer in answers] == [200]
    backend.consensus.close()


async def test_the_history_tells_whose_write_was_passed_on() -> None:
    backend = LocalBackend()
    http = ForwardedHttp(backend, agent_config(), SystemClock(), seeded_random(1), Metrics())
    answered: asyncio.Future[HttpAnswer] = asyncio.get_running_loop().create_future()
    call = HttpCall(1, "n", b"PUT", b"/v1/kv/a", {CLIENT_HEADER: b"10.0.0.7"}, b"1", 1, False)
    http.serve(call, TimeSlices(SystemClock()), None, lambda answer, pieces: answered.set_result(answer))
    assert (await answered).body == b"true"
    [change] = backend.consensus.store.history.open.values()
    assert msgspec.msgpack.decode(change.by, type=Author).address == "10.0.0.7"
    backend.consensus.close()


class Connection:
    """The part of a FrameConnection that this needs."""

    time_slices: TimeSlices | None = None


async def test_an_answer_that_waits_for_its_turn_is_closed_with_its_connection() -> None:
    closed: list[bool] = []

    async def pieces() -> Chunks:
        try:
            for _ in range(9):
                yield b"piece"
        finally:
            closed.append(True)

    def serve(call: HttpCall, time_slices: TimeSlices, body: AsyncIterator[bytes] | None, done: OnHttpAnswer) -> Any:
        done(HttpAnswer(200, b"", False, b"", True), pieces())

    service = HttpService(serve, TimeSlices(SystemClock()))
    connection: Any = Connection()
    answers: asyncio.Queue[bytes] = asyncio.Queue()

    def reply(failure: RpcFailure | None, result: bytes) -> None:
        answers.put_nowait(result)

    service.on_call(connection, HttpCall(1, "n", b"GET", b"/", {}, b"", None, False), reply)
    await answers.get()
    service.on_piece(connection, 1, reply)
    assert await answers.get() == b"piece"
    assert connection.time_slices is not None
    connection.time_slices.hold()
    service.on_piece(connection, 1, reply)
    await asyncio.sleep(0)
    gc.disable()
    try:
        service._on_close(connection)
        for _ in range(5):
            await asyncio.sleep(0)
        assert closed == [True]
    finally:
        gc.enable()
