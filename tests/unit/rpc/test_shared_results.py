"""Blocking queries share their results: over HTTP, Consul's RPC and the forwarding of client agents."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, NamedTuple

import msgpack
import pytest

from pyconsul.acl.resolver import Resolver
from pyconsul.api import shared_results
from pyconsul.api.app import App
from pyconsul.api.blocking import response_of
from pyconsul.api.context import Api
from pyconsul.local.events import EventBuffer
from pyconsul.model.catalog import Node, Service
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import StreamedResponse
from pyconsul.rpc.consul import reply_encoding
from pyconsul.rpc.consul.dispatch import RpcDispatcher
from pyconsul.rpc.consul.endpoints import RpcEndpoints, query_meta
from pyconsul.rpc.forwarding.http_messages import HttpCall
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.rpc.wire.calls import RpcCall
from pyconsul.state.fsm.commands import CoordinateBatch, KVSet, Register
from pyconsul.state.store import Contents
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.system.time_slices import BATCH_ROWS, TimeSlices
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend, tokens_of

MANAGEMENT = "11111111-2222-3333-4444-555555555555"
READ_ALL = " ".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ("node", "service", "key"))
WITHOUT_B = READ_ALL + ' node "b" { policy = "deny" } key "k/b" { policy = "deny" }'


class Read(NamedTuple):
    target: str
    method: str
    argument: dict[str, str]
    field: str
    name: Callable[[Any], str]


SERVICE = Read(
    "/v1/health/service/web?", "Health.ServiceNodes", {"ServiceName": "web"}, "Nodes", lambda row: row["Node"]["Node"]
)
KEYS = Read("/v1/kv/k/?recurse&", "KVS.List", {"Key": "k/"}, "Entries", lambda row: row["Key"][2:])


class Seen(NamedTuple):
    """``names``: of the nodes or keys in the response; None if it is an error."""

    names: list[str] | None
    filtered_by_acls: bool = False


class Server:
    def __init__(self, backend: LocalBackend, resolver: Resolver | None) -> None:
        clock, metrics = SystemClock(), Metrics()
        self.apply, self.store = backend.consensus.apply, backend.consensus.store
        self.api = Api(backend, agent_config(), EventBuffer(), clock, seeded_random(1), metrics)
        self.api.resolver = resolver
        self.app = App(self.api)
        self.forwarded = ForwardedHttp(backend, agent_config(), clock, seeded_random(1), metrics, resolver=resolver)
        self.dispatcher = RpcDispatcher(RpcEndpoints(self.forwarded, backend.datacenter))

    def add(self, name: str) -> None:
        self.apply(Register(Node("", name, "10.0.0.1", "dc1"), Service(name, "web", "web")))
        self.apply(KVSet(b"k/" + name.encode(), b"1"))

    async def acl(self, method: bytes, path: str, body: Any = None) -> Any:
        data = json.dumps(body).encode()
        request = Request(method, f"/v1/acl/{path}?token={MANAGEMENT}".encode(), {}, data, len(data))
        response = await response_of(self.app.handle(request))
        assert response.status == 200, response.body
        return json.loads(response.body)

    async def tokens(self, name: str, rules: str, count: int = 1) -> list[Any]:
        await self.acl(b"PUT", "policy", {"Name": name, "Rules": rules})
        return [await self.acl(b"PUT", "token", {"Policies": [{"Name": name}]}) for _ in range(count)]

    # Each route starts a blocking query at once, and returns its outcome

    def by_http(self, read: Read, secret: str = "") -> Awaitable[Seen]:
        answer = self.app.handle(Request(b"GET", self._target(read), {b"x-consul-token": secret.encode()}))

        async def seen() -> Seen:
            response = await response_of(answer)
            pieces = [one async for one in response.pieces] if isinstance(response, StreamedResponse) else []
            return _seen(read, response.status, response.head, [response.body, *pieces])

        return seen()

    def by_client_agent(self, read: Read, secret: str = "", node: str = "agent") -> Awaitable[Seen]:
        came: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        call = HttpCall(1, node, b"GET", self._target(read), {b"x-consul-token": secret.encode()}, b"", None, False)
        self.forwarded.serve(call, TimeSlices(SystemClock()), None, lambda *answer: came.set_result(answer))

        async def seen() -> Seen:
            answer, chunks = await came
            body = b"".join([chunk async for chunk in chunks]) if chunks else answer.body
            return _seen(read, answer.status, answer.head, [body])

        return seen()

    def by_rpc(self, read: Read, secret: str = "") -> Awaitable[Seen]:
        came: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        argument = {**read.argument, "Token": secret, "MinQueryIndex": self.store.applied_index}
        self.dispatcher.begin(RpcCall(read.method, 1, argument), TimeSlices(SystemClock()), came.set_result)

        async def seen() -> Seen:
            unpacker = msgpack.Unpacker()
            unpacker.feed(await came)
            head, reply = unpacker
            if head["Error"]:
                return Seen(None)
            return Seen(list(map(read.name, reply[read.field])), reply["ResultsFilteredByACLs"])

        return seen()

    def _target(self, read: Read) -> bytes:
        return f"{read.target}index={self.store.applied_index}".encode()


def _seen(read: Read, status: int, head: bytes, lists: list[bytes]) -> Seen:
    if status != 200:
        return Seen(None)
    assert head.count(b"X-Consul-Index") == 1
    rows = [row for each in lists if each for row in json.loads(each)]
    return Seen(list(map(read.name, rows)), query_meta(head)["ResultsFilteredByACLs"])


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    backend = LocalBackend()
    yield Server(backend, None)
    backend.consensus.close()


@pytest.fixture
async def with_acls() -> AsyncIterator[Server]:
    backend = LocalBackend()
    yield Server(backend, await tokens_of(backend, MANAGEMENT))
    backend.consensus.close()


Route = Callable[..., Awaitable[Seen]]
routes = pytest.mark.parametrize("route", [Server.by_http, Server.by_client_agent, Server.by_rpc])
reads = pytest.mark.parametrize("read", [SERVICE, KEYS], ids=["service", "keys"])


@routes
@reads
async def test_a_change_is_evaluated_once(server: Server, route: Route, read: Read) -> None:
    for changes, name in enumerate("abc", 1):
        waiting = [route(server, read) for _ in range(20)]
        server.add(name)
        assert await asyncio.gather(*waiting) == [Seen(list("abc"[:changes]))] * 20
        assert (server.api.woken.total, server.api.evaluated.total) == (20 * changes, changes)


@reads
async def test_no_json_is_parsed_for_rpc(server: Server, read: Read, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(reply_encoding, "_decode")
    waiting = server.by_rpc(read)
    server.add("a")
    assert await asyncio.wait_for(waiting, 30) == Seen(["a"])


@routes
@reads
async def test_a_change_is_evaluated_once_per_set_of_permissions(with_acls: Server, route: Route, read: Read) -> None:
    server = with_acls
    server.add("b")
    restricted = [token["SecretID"] for token in await server.tokens("some", WITHOUT_B, 5)]
    unrestricted = [MANAGEMENT]
    for name in "xyz":  # each with a policy of its own
        [token] = await server.tokens(name, f'{READ_ALL} node "{name}" {{ policy = "write" }}')
        unrestricted.append(token["SecretID"])
    await server.acl(b"PUT", "token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "some"}]})
    waiting = [route(server, read, secret) for secret in ["", *unrestricted, *restricted, ""]]
    server.add("a")
    anonymous = [Seen(["a"])]
    assert await asyncio.gather(*waiting) == anonymous + [Seen(["a", "b"])] * 4 + [Seen(["a"], True)] * 5 + anonymous
    assert server.api.evaluated.total == 2


@routes
@reads
async def test_a_deleted_token_gets_no_shared_result(with_acls: Server, route: Route, read: Read) -> None:
    tokens = await with_acls.tokens("all", READ_ALL, 3)
    waiting = [route(with_acls, read, token["SecretID"]) for token in tokens]
    await with_acls.acl(b"DELETE", f"token/{tokens[1]['AccessorID']}")
    with_acls.add("a")
    assert await asyncio.gather(*waiting) == [Seen(["a"]), Seen(None), Seen(["a"])]


@routes
async def test_permissions_lost_while_waiting_count(with_acls: Server, route: Route) -> None:
    await with_acls.tokens("some", WITHOUT_B, 0)
    tokens = await with_acls.tokens("all", READ_ALL, 2)
    waiting = [route(with_acls, SERVICE, token["SecretID"]) for token in tokens]
    await with_acls.acl(b"PUT", f"token/{tokens[1]['AccessorID']}", {"Policies": [{"Name": "some"}]})
    with_acls.add("b")
    assert await asyncio.gather(*waiting) == [Seen(["b"]), Seen([], True)]


@routes
@pytest.mark.parametrize("is_too_long", [False, True])
async def test_a_streamed_result_is_shared_unless_it_is_too_long(
    with_acls: Server, route: Route, is_too_long: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_too_long:
        monkeypatch.setattr(shared_results, "COLLECTED_BYTES_MAX", 1000)
    names = [f"n{number:03}" for number in range(BATCH_ROWS + 20)]
    for name in names:
        with_acls.add(name)
    waiting = [route(with_acls, SERVICE, token["SecretID"]) for token in await with_acls.tokens("some", WITHOUT_B, 4)]
    for name in "ab":
        with_acls.add(name)
    assert await asyncio.gather(*waiting) == [Seen(["a", *names], True)] * 4
    assert with_acls.api.evaluated.total == (5 if is_too_long else 1)


async def test_each_client_agent_is_nearest_to_itself(server: Server) -> None:
    for name in "ab":
        server.add(name)
    server.apply(CoordinateBatch([(name, [at] * 8, 0.1, 0.0, 0.0) for name, at in (("a", 0.0), ("b", 1.0))]))
    read = SERVICE._replace(target=f"{SERVICE.target}near=_agent&")
    waiting = [server.by_client_agent(read, node=node) for node in "abab"]
    server.add("c")
    assert await asyncio.gather(*waiting) == [Seen(list("abc")), Seen(list("bac"))] * 2
    assert server.api.evaluated.total == 2


async def test_headers_belong_to_the_request(server: Server) -> None:
    server.add("a")
    expected = {
        "cached": b"X-Cache: MISS",
        "cached&wait=9s": b"X-Cache: HIT",
        "stale": b"Consistency: stale",
        "consistent": b"Consistency: consistent",
    }
    target = f"{SERVICE.target}index={server.store.applied_index}&"
    waiting = [server.app.handle(Request(b"GET", (target + more).encode())) for more in expected]
    server.add("b")
    for answer, own in zip(waiting, expected.values(), strict=True):
        head = (await response_of(answer)).head
        assert [line for line in expected.values() if line in head] == [own]
    assert server.api.evaluated.total == 1


async def test_client_agents_do_not_share_cache_hits(server: Server) -> None:
    heads: list[bytes] = []
    for node in "aba":
        call = HttpCall(1, node, b"GET", b"/v1/health/service/web?cached", {}, b"", None, False)
        server.forwarded.serve(call, TimeSlices(SystemClock()), None, lambda answer, _: heads.append(answer.head))
    assert [b"X-Cache: HIT" in head for head in heads] == [False, False, True]


async def test_a_restore_ends_a_result(server: Server) -> None:
    """The same applied index may stand for another state then."""
    server.add("a")
    frozen = server.store.freeze()
    rows = {part: list(records) for part, records in frozen.rows.items()}
    server.add("b")
    request = Request(b"GET", b"/v1/kv/k/?keys&index=1")
    assert (await response_of(server.app.handle(request))).body == b'["k/a","k/b"]'
    server.store.replace(Contents(server.store.applied_index, server.store.applied_index, rows, server.store.format))
    assert (await response_of(server.app.handle(request))).body == b'["k/a"]'
