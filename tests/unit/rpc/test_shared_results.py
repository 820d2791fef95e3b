"""Blocking queries share their results: over HTTP, Consul's RPC and the forwarding of client agents."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

import pytest

from pyconsul.api import shared_results
from pyconsul.api.blocking import response_of
from pyconsul.model.catalog import Node, Service
from pyconsul.net.http.request import Request
from pyconsul.rpc.consul import reply_encoding
from pyconsul.state.fsm.commands import CoordinateBatch, KVSet, Register
from pyconsul.state.store import Contents
from pyconsul.system.time_slices import BATCH_ROWS
from tests.kit.memory import MANAGEMENT, MemoryAgent, Reply, index_of, reply_of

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


def add(server: MemoryAgent, name: str) -> None:
    server.apply(Register(Node("", name, "10.0.0.1", "dc1"), Service(name, "web", "web")))
    server.apply(KVSet(b"k/" + name.encode(), b"1"))


async def create_tokens(server: MemoryAgent, name: str, rules: str, count: int = 1) -> list[Any]:
    await server.ask("PUT", "/v1/acl/policy", {"Name": name, "Rules": rules})
    return [await server.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": name}]}) for _ in range(count)]


# Each route starts a blocking query at once, and returns its outcome


def by_http(server: MemoryAgent, read: Read, secret: str = "") -> Awaitable[Seen]:
    return _seen(read, reply_of(server.begin("GET", _target(server, read), token=secret)))


def by_client_agent(server: MemoryAgent, read: Read, secret: str = "", node: str = "agent") -> Awaitable[Seen]:
    return _seen(read, server.forward("GET", _target(server, read), token=secret, node=node))


def by_rpc(server: MemoryAgent, read: Read, secret: str = "") -> Awaitable[Seen]:
    call = server.call(read.method, **read.argument, Token=secret, MinQueryIndex=server.store.applied_index)

    async def seen() -> Seen:
        error, reply = await call
        return Seen(None) if error else Seen(list(map(read.name, reply[read.field])), reply["ResultsFilteredByACLs"])

    return seen()


def _target(server: MemoryAgent, read: Read) -> str:
    return f"{read.target}index={server.store.applied_index}"


async def _seen(read: Read, pending: Awaitable[Reply]) -> Seen:
    reply = await pending
    if reply.status != 200:
        return Seen(None)
    assert index_of(reply) > 0
    return Seen(list(map(read.name, reply.json())), reply.headers.get("X-Consul-Results-Filtered-By-Acls") == "true")


@pytest.fixture
async def server() -> MemoryAgent:
    return MemoryAgent()


@pytest.fixture
async def with_acls() -> MemoryAgent:
    return await MemoryAgent().with_acls()


Route = Callable[..., Awaitable[Seen]]
routes = pytest.mark.parametrize("route", [by_http, by_client_agent, by_rpc])
reads = pytest.mark.parametrize("read", [SERVICE, KEYS], ids=["service", "keys"])


@routes
@reads
async def test_identical_blocking_queries_are_evaluated_once_per_change(
    server: MemoryAgent, route: Route, read: Read
) -> None:
    for changes, name in enumerate("abc", 1):
        waiting = [route(server, read) for _ in range(20)]
        add(server, name)
        assert await asyncio.gather(*waiting) == [Seen(list("abc"[:changes]))] * 20
        assert (server.api.woken.total, server.api.evaluated.total) == (20 * changes, changes)


@reads
async def test_a_blocking_rpc_reply_is_built_without_parsing_json(
    server: MemoryAgent, read: Read, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(reply_encoding, "_decode")
    waiting = by_rpc(server, read)
    add(server, "a")
    assert await asyncio.wait_for(waiting, 30) == Seen(["a"])


@pytest.mark.access_control
@routes
@reads
async def test_a_change_is_evaluated_once_per_set_of_permissions(
    with_acls: MemoryAgent, route: Route, read: Read
) -> None:
    server = with_acls
    add(server, "b")
    restricted = [token["SecretID"] for token in await create_tokens(server, "some", WITHOUT_B, 5)]
    unrestricted = [MANAGEMENT]
    for name in "xyz":  # each with a policy of its own
        [token] = await create_tokens(server, name, f'{READ_ALL} node "{name}" {{ policy = "write" }}')
        unrestricted.append(token["SecretID"])
    await server.ask("PUT", "/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "some"}]})
    waiting = [route(server, read, secret) for secret in ["", *unrestricted, *restricted, ""]]
    add(server, "a")
    anonymous = [Seen(["a"])]
    assert await asyncio.gather(*waiting) == anonymous + [Seen(["a", "b"])] * 4 + [Seen(["a"], True)] * 5 + anonymous
    assert server.api.evaluated.total == 2


@pytest.mark.access_control
@routes
@reads
async def test_a_deleted_token_gets_no_shared_result(with_acls: MemoryAgent, route: Route, read: Read) -> None:
    tokens = await create_tokens(with_acls, "all", READ_ALL, 3)
    waiting = [route(with_acls, read, token["SecretID"]) for token in tokens]
    await with_acls.ask("DELETE", f"/v1/acl/token/{tokens[1]['AccessorID']}")
    add(with_acls, "a")
    assert await asyncio.gather(*waiting) == [Seen(["a"]), Seen(None), Seen(["a"])]


@pytest.mark.access_control
@routes
async def test_permissions_revoked_during_a_blocking_query_filter_its_result(
    with_acls: MemoryAgent, route: Route
) -> None:
    await create_tokens(with_acls, "some", WITHOUT_B, 0)
    tokens = await create_tokens(with_acls, "all", READ_ALL, 2)
    waiting = [route(with_acls, SERVICE, token["SecretID"]) for token in tokens]
    await with_acls.ask("PUT", f"/v1/acl/token/{tokens[1]['AccessorID']}", {"Policies": [{"Name": "some"}]})
    add(with_acls, "b")
    assert await asyncio.gather(*waiting) == [Seen(["b"]), Seen([], True)]


@routes
@pytest.mark.parametrize("is_too_long", [False, True])
async def test_a_streamed_result_is_shared_unless_it_is_too_long(
    with_acls: MemoryAgent, route: Route, is_too_long: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_too_long:
        monkeypatch.setattr(shared_results, "COLLECTED_BYTES_MAX", 1000)
    names = [f"n{number:03}" for number in range(BATCH_ROWS + 20)]
    for name in names:
        add(with_acls, name)
    waiting = [
        route(with_acls, SERVICE, token["SecretID"]) for token in await create_tokens(with_acls, "some", WITHOUT_B, 4)
    ]
    for name in "ab":
        add(with_acls, name)
    assert await asyncio.gather(*waiting) == [Seen(["a", *names], True)] * 4
    assert with_acls.api.evaluated.total == (5 if is_too_long else 2)


async def test_a_streamed_list_of_keys_is_shared(server: MemoryAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.api.keys.kv_lists.UNSTREAMED_ENTRIES_MAX", 1)
    add(server, "a")
    waiting = [by_http(server, KEYS) for _ in range(3)]
    add(server, "b")
    assert await asyncio.gather(*waiting) == [Seen(["a", "b"])] * 3
    assert server.api.evaluated.total == 2


async def test_a_streamed_result_is_not_buffered_for_one_watcher(
    server: MemoryAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.api.keys.kv_lists.UNSTREAMED_ENTRIES_MAX", 1)
    monkeypatch.delattr(shared_results.SharedResults, "collect")
    add(server, "a")
    waiting = by_http(server, KEYS)
    add(server, "b")
    assert await waiting == Seen(["a", "b"])


async def test_streamed_results_are_buffered_only_up_to_a_total_size(
    server: MemoryAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two different results are buffered at once, and there is room for one. The other's watchers get own streams."""
    monkeypatch.setattr("pyconsul.api.keys.kv_lists.UNSTREAMED_ENTRIES_MAX", 1)
    for name in "ab":
        add(server, name)
    monkeypatch.setattr(shared_results, "COLLECTING_BYTES_MAX", 2 * len((await server.fetch("GET", KEYS.target)).body))
    for evaluated in (6, 12):
        waiting = [by_http(server, KEYS._replace(target=f"{KEYS.target}{mark}&")) for mark in "xxxyyy"]
        server.apply(KVSet(b"k/c", b"%d" % evaluated))
        assert await asyncio.gather(*waiting) == [Seen(list("abc"))] * 6
        assert server.api.evaluated.total == evaluated


async def test_watchers_of_the_coordinates_share_a_result(server: MemoryAgent) -> None:
    add(server, "a")
    read = KEYS._replace(target="/v1/coordinate/nodes?", name=lambda row: row["Node"])
    waiting = [by_http(server, read) for _ in range(3)]
    server.apply(CoordinateBatch([("a", [0.0] * 8, 0.1, 0.0, 0.0)]))
    assert await asyncio.gather(*waiting) == [Seen(["a", "local"])] * 3
    assert server.api.evaluated.total == 1


async def test_near_agent_results_are_sorted_separately_for_each_client_agent(server: MemoryAgent) -> None:
    for name in "ab":
        add(server, name)
    server.apply(CoordinateBatch([(name, [at] * 8, 0.1, 0.0, 0.0) for name, at in (("a", 0.0), ("b", 1.0))]))
    read = SERVICE._replace(target=f"{SERVICE.target}near=_agent&")
    waiting = [by_client_agent(server, read, node=node) for node in "abab"]
    add(server, "c")
    assert await asyncio.gather(*waiting) == [Seen(list("abc")), Seen(list("bac"))] * 2
    assert server.api.evaluated.total == 2


async def test_queries_sharing_a_result_keep_their_own_cache_and_consistency_headers(server: MemoryAgent) -> None:
    add(server, "a")
    expected = {
        "cached": ("X-Cache", "MISS"),
        "cached&wait=9s": ("X-Cache", "HIT"),
        "stale": ("X-Consul-Effective-Consistency", "stale"),
        "consistent": ("X-Consul-Effective-Consistency", "consistent"),
    }
    target = f"{SERVICE.target}index={server.store.applied_index}&"
    waiting = [server.begin("GET", target + more) for more in expected]
    add(server, "b")
    for answer, own in zip(waiting, expected.values(), strict=True):
        headers = (await reply_of(answer)).headers
        assert [line for line in expected.values() if line in headers.items()] == [own]
    assert server.api.evaluated.total == 1


async def test_a_forwarded_cached_read_is_an_x_cache_miss_the_first_time_for_each_client_agent(
    server: MemoryAgent,
) -> None:
    replies = [await server.forward("GET", "/v1/health/service/web?cached", node=node) for node in "aba"]
    assert [reply.headers["X-Cache"] for reply in replies] == ["MISS", "MISS", "HIT"]


@pytest.mark.storage
async def test_a_restore_invalidates_a_shared_result(server: MemoryAgent) -> None:
    """The same applied index may stand for another state then."""
    add(server, "a")
    frozen = server.store.freeze()
    rows = {part: list(records) for part, records in frozen.rows.items()}
    add(server, "b")
    request = Request(b"GET", b"/v1/kv/k/?keys&index=1")
    assert (await response_of(server.app.handle(request))).body == b'["k/a","k/b"]'
    server.store.replace(Contents(server.store.applied_index, server.store.applied_index, rows, server.store.format))
    assert (await response_of(server.app.handle(request))).body == b'["k/a"]'
