"""Client agents ask servers over real connections of loopback: choice, retries, parts, cancelling."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
import pytest

from pyconsul.errors import NoServersError, PyconsulError, RateLimitError, RpcError
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import CHUNK_BYTES, HttpAnswer
from pyconsul.rpc.forwarding.http_service import Chunks
from pyconsul.rpc.forwarding.response_body import ResponseBody
from pyconsul.rpc.forwarding.server_list import ServerList
from tests.kit.memory import in_progress
from tests.kit.virtual_time import until
from tests.support.cycles import freed_without_collector
from tests.support.seeds import seeded_random
from tests.unit.rpc.forwarding.fake_server import FakeServer, client_of, forward, info

Start = Callable[[str], Awaitable[FakeServer]]


@pytest.fixture
async def start() -> Any:
    import logging

    started = []

    async def begin(name: str) -> FakeServer:
        server = FakeServer(name, logging.getLogger("test"))
        started.append(server)
        server.port = await server.listener.start("127.0.0.1", 0)
        return server

    yield begin
    for server in started:
        await server.listener.stop()


async def test_a_forwarded_request_reaches_the_server_unchanged(start: Start) -> None:
    server = await start("a")
    client = client_of(info("a", server.port))
    answer = await client.request("node1", b"PUT", b"/now?x=%20", b"body")
    assert (answer.status, answer.body) == (200, b"a")
    call = server.calls[0]
    assert (call.node, call.method, call.target, call.body, call.announced) == (
        "node1", b"PUT", b"/now?x=%20", b"body", 4,
    )  # fmt: skip
    client.pool.close()


@pytest.mark.virtual_time
async def test_a_write_above_the_rate_limit_is_offered_to_all_servers_with_a_growing_delay(start: Start) -> None:
    servers = await start("a"), await start("b")
    for server in servers:
        server.status, server.body = 429, str(RateLimitError()).encode()
    client = client_of(*(info(each.name, each.port) for each in servers), hold_seconds=7)
    assert (await client.request("n", b"PUT", b"/now")).status == 429
    assert all(4 <= len(each.calls) <= 10 for each in servers)
    client.pool.close()


@pytest.mark.virtual_time
async def test_requests_time_out_except_blocking_queries_and_snapshots(start: Start) -> None:
    slow, other = await start("slow"), await start("other")
    client = client_of(info("slow", slow.port), info("other", other.port))
    client.timeout_seconds = 0.001
    targets = (b"/v1/kv/a?raw&index=7", b"/v1/snapshot")
    waiting = [forward(client, b"GET", target) for target in targets]
    await until(lambda: len(slow.waiting) == 2, "they were sent")
    with pytest.raises(RpcError, match="rpc error making call: i/o deadline reached"):
        await client.request("n", b"GET", b"/v1/kv/index=7?index=0")
    await until(lambda: len(slow.waiting) == 3 and slow.waiting[2][0].cancelled, "the server gives it up, too")
    client.timeout_seconds = 0
    assert (await client.request("n", b"GET", b"/now")).body == b"other"
    for _, done in slow.waiting[:2]:
        done(HttpAnswer(200, b"", False, b""), None)
    await until(lambda: all(waiting), "the responses")
    assert [each[0].status for each in waiting] == [200, 200]
    client.pool.close()


async def test_a_streamed_response_body_is_fetched_from_the_server_only_as_it_is_read(start: Start) -> None:
    server = await start("a")
    server.pieces = [b"1", b"", b"22", *([b"x" * CHUNK_BYTES] * 5)]
    client = client_of(info("a", server.port))
    assert (await client.request("n", b"GET", b"/pieces")).body == b"".join(server.pieces)
    assert in_progress(server.service) == 0

    server.taken = 0
    body = await begun(client)
    assert await anext(body) == b"1"
    assert server.taken == 1, "nothing is fetched ahead"
    await body.aclose()
    await until(lambda: server.closed and not in_progress(server.service), "who stops reading is forgotten")
    client.pool.close()


async def test_dropping_an_unread_response_body_frees_the_request_at_the_server(start: Start) -> None:
    server = await start("a")
    client = client_of(info("a", server.port))
    body = await begun(client)
    assert in_progress(server.service) == 1
    del body
    await until(lambda: not in_progress(server.service), "it is forgotten")
    client.pool.close()


async def test_streamed_responses_survive_a_redial_of_the_connection(start: Start) -> None:
    """As when a client agent is reloaded with other settings of TLS."""
    server = await start("a")
    server.pieces = [b"1", b"2", b"3"]
    client = client_of(info("a", server.port))
    waits = asyncio.ensure_future(client.request("n", b"GET", b"/later?index=1"))
    await until(lambda: server.waiting, "it was sent")
    body = await begun(client)
    assert await anext(body) == b"1"
    client.pool.redial()
    assert [piece async for piece in body] == [b"2", b"3"]

    body = await begun(client)
    client.pool.redial()
    assert [piece async for piece in body] == [b"1", b"2", b"3"]

    server.waiting[0][1](HttpAnswer(200, b"", False, b"", True), server.body_in_pieces())
    assert (await waits).body == b"123"
    await until(lambda: not server.listener.accepted, "none of the old connections is left")
    client.pool.close()


async def begun(client: ClientRpc) -> ResponseBody:
    """The body of an answer in pieces."""
    head: asyncio.Future[ResponseBody | None] = asyncio.get_running_loop().create_future()
    client.http("n", b"GET", b"/pieces", {}, b"", 0, lambda answer, body: head.set_result(body))
    body = await head
    assert body is not None
    return body


async def test_each_piece_of_an_upload_is_sent_only_after_the_server_consumed_the_previous_one(start: Start) -> None:
    gone, server = await start("gone"), await start("there")
    await gone.listener.stop()
    client = client_of(info("gone", gone.port), info("there", server.port))
    sent: list[int] = []

    async def pieces() -> Chunks:
        for size in (1, 3 * CHUNK_BYTES + 1, 7):
            assert len(sent) <= server.taken, "no piece before the one before it was taken"
            sent.append(size)
            yield bytes(size)

    answers: asyncio.Queue[HttpAnswer | PyconsulError] = asyncio.Queue()
    client.http("n", b"PUT", b"/sum", {}, None, None, lambda answer, _: answers.put_nowait(answer), pieces())
    answer = await asyncio.wait_for(answers.get(), 10)
    assert isinstance(answer, HttpAnswer)
    assert answer.body == b"%d" % sum(sent)
    assert in_progress(server.service) == 0
    client.pool.close()


async def test_the_next_server_is_asked_when_one_cannot_be_reached(start: Start) -> None:
    gone, there = await start("gone"), await start("there")
    await gone.listener.stop()
    client = client_of(info("gone", gone.port), info("there", there.port))
    assert (await client.request("n", b"PUT", b"/now")).body == b"there"
    assert client.servers.current == info("there", there.port)
    client.pool.close()


async def test_a_write_whose_server_stops_before_replying_fails_and_is_not_retried_on_another_server(
    start: Start,
) -> None:
    first, second = await start("first"), await start("second")
    client = client_of(info("first", first.port), info("second", second.port))
    asked = asyncio.ensure_future(client.request("n", b"PUT", b"/later"))
    await until(lambda: first.waiting, "it was sent")
    await first.listener.stop()
    with pytest.raises(RpcError, match="rpc error making call: "):
        await asked
    assert not second.calls
    client.pool.close()


async def test_a_read_is_retried_on_another_server_when_its_server_stops(start: Start) -> None:
    first, second = await start("first"), await start("second")
    client = client_of(info("first", first.port), info("second", second.port))
    asked = asyncio.ensure_future(client.request("n", b"GET", b"/later?index=1"))
    await until(lambda: first.waiting, "it was sent")
    await first.listener.stop()
    await until(lambda: second.waiting, "it was sent again")
    assert first.waiting[0][0].cancelled, "who is gone does not wait"
    second.waiting[0][1](HttpAnswer(200, b"", False, b"news"), None)
    assert (await asked).body == b"news"
    client.pool.close()


async def test_cancellation_and_shutdown_reach_the_request_at_the_server(start: Start) -> None:
    server = await start("a")
    client = client_of(info("a", server.port))
    answers: list[HttpAnswer | PyconsulError] = []

    def keep(answer: HttpAnswer | PyconsulError, body: ResponseBody | None) -> None:
        answers.append(answer)

    first = client.http("n", b"GET", b"/later", {}, b"", 0, keep)
    second = client.http("n", b"GET", b"/later", {}, b"", 0, keep)
    await until(lambda: len(server.waiting) == 2, "both were sent")
    first.cancel()
    second.hurry()
    await until(lambda: server.waiting[1][0].hurried, "it is hurried")
    assert server.waiting[0][0].cancelled
    assert not server.waiting[1][0].cancelled
    server.waiting[1][1](HttpAnswer(200, b"", False, b"old"), None)
    await until(lambda: answers, "it is answered")
    assert [answer.body for answer in answers if isinstance(answer, HttpAnswer)] == [b"old"]
    assert in_progress(server.service) == 0
    client.pool.close()


async def test_cancelled_reads_leave_no_pending_state_on_client_or_server(start: Start) -> None:
    server = await start("a")
    client = client_of(info("a", server.port))
    answers: list[HttpAnswer | PyconsulError] = []

    def keep(answer: HttpAnswer | PyconsulError, body: ResponseBody | None) -> None:
        answers.append(answer)

    for _ in range(10):
        client.http("n", b"GET", b"/later", {}, b"", 0, keep).cancel()
    exchange = client.http("n", b"GET", b"/later", {}, b"", 0, keep)
    await until(lambda: server.waiting and not server.waiting[-1][0].cancelled, "the last is still waited for")
    exchange.cancel()
    await until(lambda: server.waiting[-1][0].cancelled, "the server knows")
    await until(lambda: not in_progress(server.service), "nothing is in progress at the server")
    await until(lambda: not client.pool.client(f"127.0.0.1:{server.port}").waiting, "nor at the client")
    assert not answers
    client.pool.close()


async def test_a_request_fails_if_no_server_is_known_or_none_is_reachable_within_the_hold_timeout(start: Start) -> None:
    with pytest.raises(NoServersError):
        await client_of().request("n", b"GET", b"/now")
    gone = await start("gone")
    await gone.listener.stop()
    client = client_of(info("gone", gone.port), hold_seconds=0.0)
    with pytest.raises(RpcError, match=r"rpc error getting client: failed to get conn: dial tcp .* connection refused"):
        await client.request("n", b"GET", b"/now")


def test_the_current_server_changes_only_on_its_failure_its_removal_or_a_rebalance() -> None:
    servers = ServerList(seeded_random(3))
    servers.update([info("a", 1)])
    servers.update([info("b", 2), info("a", 1)])
    assert servers.current == info("a", 1)
    servers.failed("127.0.0.1:2")  # not the one in use
    assert servers.current == info("a", 1)
    servers.failed("127.0.0.1:1")
    assert servers.current == info("b", 2)
    servers.update([info("a", 1)])
    assert servers.current == info("a", 1)
    assert servers.addresses() == {"127.0.0.1:1"}
    servers.update([])
    assert servers.current is None
    servers.update([info(str(number), number) for number in range(20)])
    before = servers.current
    servers.rebalance()
    assert len(servers) == 20
    assert servers.current != before


async def test_a_closed_connection_with_a_waiting_request_is_freed_without_the_garbage_collector(start: Start) -> None:
    server = await start("a")
    client = client_of(info("a", server.port))
    waiting = asyncio.ensure_future(client.request("node1", b"GET", b"/wait", b""))
    await until(lambda: server.waiting, "the request has arrived")
    server.waiting.clear()
    async with freed_without_collector(server.listener):
        for connection in server.listener.accepted:
            connection.transport.abort()
        del connection
    waiting.cancel()


@pytest.fixture
async def mixed(start: Start) -> Any:
    """A client, three servers without the route ``/now``, of which it uses the first, and two newer ones with it."""
    formats = {"old": 3, "oldest": None, "middle": 4, "new": 5, "also new": 5}
    servers = [await start(name) for name in formats]
    for server in servers[:3]:
        server.status, server.body = 404, b"Invalid URL path: not a recognized HTTP API endpoint\n"
    client = client_of(*(msgspec.structs.replace(info(s.name, s.port), format=formats[s.name]) for s in servers))
    yield client, servers
    client.pool.close()


@pytest.mark.parametrize("method", [b"GET", b"DELETE"])
async def test_a_request_for_a_route_that_an_old_server_lacks_is_retried_on_newer_servers(
    mixed: Any, method: bytes
) -> None:
    client, servers = mixed
    await servers[3].listener.stop()
    assert (await client.request("n", method, b"/now")).body == b"also new"
    assert [len(each.calls) for each in servers] == [1, 0, 1, 0, 1]
    assert client.servers.current.name == "old" and not client.addresses_in_use()


async def test_fallback_to_newer_servers_prefers_a_healthy_server(mixed: Any) -> None:
    client, servers = mixed
    client.leave(f"127.0.0.1:{servers[3].port}", "it is behind")
    assert (await client.request("n", b"GET", b"/now")).body == b"also new"


async def test_a_new_route_errors_while_newer_servers_are_down_and_gives_404_once_they_leave(mixed: Any) -> None:
    client, servers = mixed
    client.hold_seconds = 0.0
    for server in servers[3:]:
        await server.listener.stop()
    with pytest.raises(RpcError, match="connection refused"):
        await client.request("n", b"GET", b"/now")
    client.servers.update([each for each in client.servers if each.format != 5])
    assert (await client.request("n", b"GET", b"/now")).status == 404


async def test_a_404_for_a_missing_record_is_not_retried_on_newer_servers(mixed: Any) -> None:
    client, servers = mixed
    servers[0].body = b""
    assert (await client.request("n", b"GET", b"/now")).status == 404
