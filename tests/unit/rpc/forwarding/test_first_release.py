"""Client agents and servers of the first release work with those of today."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.errors import CallerError, PyconsulError
from pyconsul.net.connection import FrameConnection
from pyconsul.net.frames import RPC_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.rpc import GET_VERSION, Reply, RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding import first_release
from pyconsul.rpc.forwarding.anti_entropy import CLIENT_APPLY, CLIENT_CATALOG, AntiEntropyHandlers, CatalogSlice
from pyconsul.rpc.forwarding.client_side import ClientRpc, await_server_call
from pyconsul.rpc.forwarding.first_release import (
    APPLY,
    CALL,
    CATALOG,
    PART,
    PART_BYTES,
    FirstAnswer,
    FirstCall,
    FirstReleaseHandlers,
)
from pyconsul.rpc.forwarding.http_messages import HTTP_END, HttpAnswer, HttpCall, encode
from pyconsul.rpc.forwarding.http_service import Chunks, HttpService, OnHttpAnswer
from pyconsul.rpc.forwarding.response_body import ResponseBody
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.rpc.forwarding.tokens import fetch_rules
from pyconsul.server.backend import ReadMode
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import in_progress

LARGE = bytes(range(256)) * 10_000


@pytest.fixture
async def listener() -> AsyncIterator[Listener]:
    listener = Listener(logging.getLogger("test"))
    yield listener
    await listener.stop()


async def pieces() -> Chunks:
    for begin in range(0, len(LARGE), 100_000):
        yield LARGE[begin : begin + 100_000]


def serve(call: HttpCall, time_slices: TimeSlices, body: AsyncIterator[bytes] | None, done: OnHttpAnswer) -> Any:
    if call.target == b"/large":
        done(HttpAnswer(200, b"", False, b"", True), pieces())
    else:
        done(HttpAnswer(200, b"", True, call.body or b""), None)


async def test_client_agents_of_version_0_1_0_fetch_large_responses_in_parts(listener: Listener) -> None:
    rpc, backend = RpcServer(), LocalBackend()
    http = HttpService(serve, TimeSlices(SystemClock()))
    http.register(rpc)
    answers = FirstReleaseHandlers(rpc, http, AntiEntropyHandlers(rpc, backend.consensus, None))
    listener.protocols[RPC_PROTOCOL] = rpc.accept
    client = RpcClient(f"127.0.0.1:{await listener.start('127.0.0.1', 0)}")

    def call(number: int, target: bytes) -> FirstCall:
        return FirstCall(number, "n", b"PUT", target, {b"accept-encoding": b"gzip"}, b"body", 4)

    answer = await client.invoke(CALL, call(1, b"/small"))
    assert answer == FirstAnswer(200, b"", True, 4, b"body")
    answer = await client.invoke(CALL, call(2, b"/large"))
    assert (answer.size, len(answer.body)) == (len(LARGE), PART_BYTES)
    body = answer.body
    while len(body) < answer.size:
        body += await client.invoke(PART, (2, len(body)))
    assert body == LARGE
    await client.invoke(CALL, call(3, b"/large"))
    await client.invoke(HTTP_END, (3, False))
    assert not any(answers._bodies.values()) and not in_progress(http)
    client.close()
    backend.consensus.close()


class FirstRelease:
    """A server of the first release: answers with what it was sent, or with LARGE."""

    def __init__(self) -> None:
        self.rpc = RpcServer()
        del self.rpc._handlers[GET_VERSION.name]
        self.calls: list[FirstCall] = []
        self.ended: list[tuple[int, bool]] = []
        self.rpc.register_for_clients(CALL, self.call)
        self.rpc.register_for_clients(PART, lambda asked, reply: reply(None, LARGE[asked[1] : asked[1] + PART_BYTES]))
        self.rpc.register_for_clients(APPLY, lambda command, reply: reply(None, command))
        self.rpc.register_for_clients(CATALOG, lambda asked, reply: reply(None, encode(CatalogSlice([], [], []))))
        self.rpc.register_connected(HTTP_END, self.end)

    def call(self, call: FirstCall, reply: Reply) -> None:
        self.calls.append(call)
        if call.target != b"/never":
            body = LARGE if call.target == b"/large" else call.body or b""
            reply(None, encode(FirstAnswer(200, b"", True, len(body), body[:PART_BYTES])))

    def end(self, connection: FrameConnection, argument: tuple[int, bool], reply: Reply) -> None:
        self.ended.append(argument)
        reply(None, b"")


@pytest.fixture
async def server(listener: Listener) -> FirstRelease:
    server = FirstRelease()
    listener.protocols[RPC_PROTOCOL] = server.rpc.accept
    return server


@pytest.fixture
async def client(listener: Listener, server: FirstRelease) -> AsyncIterator[ClientRpc]:
    servers = ServerList(seeded_random(1))
    port = await listener.start("127.0.0.1", 0)
    servers.update([ServerInfo("a", "a", "dc1", "127.0.0.1", port, 0, False, False, "3", "1.16.1", 1)])
    client = ClientRpc(servers, SystemClock(), seeded_random(2), 5.0)
    yield client
    client.pool.close()


async def test_requests_to_a_0_1_0_server_succeed_and_token_resolution_asks_for_an_upgrade(
    server: FirstRelease, client: ClientRpc
) -> None:
    assert await client.request("n", b"PUT", b"/small", b"body") == HttpAnswer(200, b"", True, b"body")
    assert (await client.request("n", b"GET", b"/large")).body == LARGE
    assert await await_server_call(client, CLIENT_APPLY, ("secret", b"command")) == b"command"
    assert await await_server_call(client, CLIENT_CATALOG, ("secret", "n", ReadMode.STALE)) == CatalogSlice([], [], [])
    with pytest.raises(
        CallerError, match=r"server 127.* has to be upgraded first: it runs pyconsul 0.1.0 .*client.token"
    ):
        await fetch_rules(client, "secret")


@pytest.mark.parametrize("limit", [first_release.REQUEST_BYTES_MAX, 100_000])
async def test_servers_of_version_0_1_0_get_an_upload_in_one_call_unless_it_exceeds_their_size_limit(
    server: FirstRelease, client: ClientRpc, limit: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(first_release, "REQUEST_BYTES_MAX", limit)
    answered: asyncio.Future[HttpAnswer | PyconsulError] = asyncio.get_running_loop().create_future()

    def done(answer: HttpAnswer | PyconsulError, body: ResponseBody | None) -> None:
        answered.set_result(answer)

    client.http("n", b"PUT", b"/upload", {}, b"", None, done, pieces())
    answer = await answered
    if limit < len(LARGE):
        assert "takes no requests of more than 100000 bytes: upgrade it" in str(answer)
        assert not server.calls
    else:
        assert isinstance(answer, HttpAnswer) and answer.body == LARGE
        assert [call.body for call in server.calls] == [LARGE]


async def test_cancelling_a_request_to_a_0_1_0_server_sends_it_the_cancellation(
    server: FirstRelease, client: ClientRpc
) -> None:
    exchange = client.http("n", b"GET", b"/never", {}, b"", 0, lambda answer, body: None)
    async with asyncio.timeout(10):
        while not server.calls:
            await asyncio.sleep(0)
        exchange.hurry()
        exchange.cancel()
        while len(server.ended) < 2:
            await asyncio.sleep(0)
    assert server.ended == [(1, True), (1, False)]
