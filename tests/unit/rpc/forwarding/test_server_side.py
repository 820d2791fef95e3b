"""What a server does for the requests of a client agent, also when its connection is full or ends."""

import asyncio
import gc
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from pyconsul.model.history import Author
from pyconsul.net.connection import FrameConnection
from pyconsul.net.rpc import RpcFailure
from pyconsul.rpc.forwarding.http_messages import HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import Chunks, HttpService, OnHttpAnswer
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent


async def test_a_servers_rpc_rate_limit_does_not_apply_to_forwarded_requests() -> None:
    agent = MemoryAgent(agent_config(limits={"rpc_rate": 0.0, "rpc_max_burst": 0}))
    assert (await agent.fetch("GET", "/v1/catalog/nodes")).status == 429
    assert (await agent.forward("GET", "/v1/catalog/nodes")).status == 200


async def test_the_history_records_the_client_address_of_a_forwarded_write() -> None:
    agent = MemoryAgent()
    assert (await agent.forward("PUT", "/v1/kv/a", b"1", peer="10.0.0.7")).body == b"true"
    [change] = agent.store.history.open.values()
    assert msgspec.msgpack.decode(change.by, type=Author).address == "10.0.0.7"


class Connection:
    """The part of a FrameConnection that this needs."""

    time_slices: TimeSlices | None = None
    address, is_behind = "10.0.0.1", False
    time_slices_under = FrameConnection.time_slices_under


async def test_a_paused_streamed_response_is_closed_when_its_connection_closes() -> None:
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


@pytest.mark.virtual_time
async def test_streamed_responses_with_new_events_send_nothing_while_the_connection_has_backpressure() -> None:
    changed, sent = asyncio.Event(), []

    async def events() -> Chunks:
        await changed.wait()
        yield b"event"

    def serve(call: HttpCall, time_slices: TimeSlices, body: AsyncIterator[bytes] | None, done: OnHttpAnswer) -> Any:
        done(HttpAnswer(200, b"", False, b"", True), events())

    def fill_the_connection(failure: RpcFailure | None, result: bytes) -> None:
        sent.append(result)
        connection.is_behind = True
        connection.time_slices.hold()

    service = HttpService(serve, TimeSlices(SystemClock()))
    connection: Any = Connection()
    for number in range(3):
        service.on_call(connection, HttpCall(number, "n", b"GET", b"/", {}, b"", None, False), lambda *_: None)
        await asyncio.sleep(1)
        service.on_piece(connection, number, fill_the_connection)
    await asyncio.sleep(1)
    changed.set()
    for count in (1, 2, 3):
        await asyncio.sleep(1)
        assert sent == [b"event"] * count
        connection.is_behind = False
        connection.time_slices.release()
