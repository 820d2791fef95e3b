"""Answers that were encoded before are those that would be encoded now."""

import gc
import json
import random
import weakref
from collections.abc import Coroutine
from contextlib import suppress
from types import SimpleNamespace
from typing import Any, cast

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.acl.rules import parse_rules
from pyconsul.api.acl_filter import acl_filtered
from pyconsul.api.call import AccessRules, Call
from pyconsul.api.caller import Caller
from pyconsul.api.context import Api, CachedBody
from pyconsul.api.keys.kv_lists import KeyNamesQuery, PrefixQuery
from pyconsul.api.query import Query
from pyconsul.codec import json as wire
from pyconsul.errors import ApplyError
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery
from pyconsul.model.session import Session
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.server.backend import ReadMeta
from pyconsul.state import sorted_map
from pyconsul.state.cache import ENTRIES_MAX, ENTRY_BYTES, SHARE_MAX, Cache
from pyconsul.state.fsm.commands import CoordinateBatch, PreparedQuerySet, Register, SessionCreate
from pyconsul.state.sorted_map import Block
from pyconsul.state.store import Store
from tests.kit.memory import MemoryAgent, headers_of, reply_of
from tests.unit.api.guarded_agent import SomeTokens

META = ReadMeta(known_leader=True, last_contact_ms=0, forwarded=False)
KEYS = st.sampled_from([b"a", b"a/b", b"a/c", b"ab", b"b", b"\xff"])
PREFIXES = st.sampled_from([b"", b"a", b"a/", b"b", b"c"])
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("set"), KEYS, st.sampled_from([b"", b"1", b"2"])),
        st.tuples(st.just("delete"), KEYS, st.just(b"")),
        st.tuples(st.just("delete-tree"), PREFIXES, st.just(b"")),
        st.tuples(st.just("reap"), st.just(b""), st.just(b"")),
        st.tuples(st.just("restore"), st.just(b""), st.just(b"")),
        st.tuples(st.just("list"), PREFIXES, st.just(b"")),
        st.tuples(st.just("keys"), PREFIXES, st.sampled_from([b"", b"/"])),
    ),
    max_size=40,
)


TERMS = AccessRules()


def asked(kept: Cache[CachedBody], prefix: bytes, **parameters: bytes) -> Call:
    query = Query([(name.encode(), value) for name, value in parameters.items()])
    return Call(cast(Api, SimpleNamespace(cache=kept, key_lists=kept)), None, TERMS, prefix, query)


def memory(bytes_max: int = 1_000_000) -> Cache[CachedBody]:
    return Cache(bytes_max)


@pytest.mark.gate
@settings(max_examples=300, deadline=None)
@given(steps=STEPS)
def test_a_cached_key_list_equals_an_uncached_one(steps: list[tuple[str, bytes, bytes]]) -> None:
    kept, store = memory(), Store()
    for number, (what, name, value) in enumerate(steps):
        index = number + 2
        if what == "set":
            store.kv.set(index, name, value, 0)
        elif what == "delete":
            store.kv.delete(index, name)
        elif what == "delete-tree":
            store.kv.delete_tree(index, name)
        elif what == "reap":
            store.kv.tombstones.reap(index - 3)
        elif what == "restore":
            store = Store()
        names = {"keys": b"", "separator": value}
        for read, fresh in (
            (PrefixQuery(asked(kept, name)), PrefixQuery(asked(memory(), name))),
            (KeyNamesQuery(asked(kept, name, **names)), KeyNamesQuery(asked(memory(), name, **names))),
        ):
            for _ in range(2):
                answer, expected = read.respond(store, META), fresh.respond(store, META)
                assert (answer.status, headers_of(answer), answer.body) == (
                    expected.status,
                    headers_of(expected),
                    expected.body,
                )
                assert read.index(store) == fresh.index(store)


def test_a_list_is_encoded_once_until_a_key_changes() -> None:
    kept, store = memory(), Store()
    store.kv.set(5, b"a", b"1", 0)
    first = PrefixQuery(asked(kept, b"a")).respond(store, META)
    assert PrefixQuery(asked(kept, b"a")).respond(store, META).body is first.body
    assert PrefixQuery(asked(kept, b"a", index=b"3")).respond(store, META).body is first.body
    assert PrefixQuery(asked(kept, b"a", any_other=b"3")).respond(store, META).body is not first.body
    store.kv.set(6, b"elsewhere", b"1", 0)
    again = PrefixQuery(asked(kept, b"a")).respond(store, META)
    assert again.body == first.body
    assert again.body is not first.body


TARGETS = (
    "/v1/catalog/nodes",
    "/v1/catalog/nodes?node-meta=rack:1",
    "/v1/catalog/services",
    "/v1/catalog/services?node-meta=rack:1",
    "/v1/catalog/services?filter=NodeMeta.rack==1",
    *(
        f"/v1/{path}/{name}{query}"
        for path in ("catalog/service", "health/service", "health/connect", "health/checks")
        for name in ("web", "db")
        for query in ("", "?passing&tag=new", "?node-meta=rack:1", "?filter=Node.Address==a2")
    ),
)


def change(chance: random.Random) -> tuple[str, Any]:
    """A request that changes something in the catalog, or fails."""
    node, name, id_ = chance.choice(["n1", "n2"]), chance.choice(["web", "db"]), chance.choice(["one", "two"])
    check = {"Name": "c", "ServiceID": chance.choice(["", id_]), "Status": chance.choice(["passing", "critical"])}
    if chance.random() < 0.3:
        of = chance.choice([{}, {"ServiceID": id_}, {"CheckID": "c"}])
        return "/v1/catalog/deregister", {"Node": node, **of}
    place: dict[str, Any] = {
        "Node": node,
        "Address": chance.choice(["a1", "a2"]),
        "NodeMeta": {"rack": chance.choice("12")},
    }
    service: dict[str, Any] = {"ID": id_, "Service": name, "Tags": chance.choice([["new"], []])}
    if chance.random() < 0.3:
        service |= {"Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "web"}}
    more: dict[str, Any] = chance.choice([{}, {"Service": service}, {"Check": check}])
    return "/v1/catalog/register", place | more


@pytest.mark.gate
async def test_cached_catalog_responses_follow_every_change() -> None:
    chance, agent = random.Random(1), MemoryAgent()
    api, app, kept = agent.api, agent.app, (agent.api.cache, agent.api.lists)

    def answer(method: bytes, target: str, body: Any = "") -> tuple[int, dict[str, str], bytes]:
        found = app.handle(Request(method, target.encode(), body=json.dumps(body).encode()))
        assert isinstance(found, Response)
        return found.status, headers_of(found), found.body

    for _ in range(150):
        path, body = change(chance)
        done = app.handle(Request(b"PUT", path.encode(), body=json.dumps(body).encode()))
        if isinstance(done, Coroutine):
            with suppress(ApplyError):  # of what is not there
                await done
        for target in TARGETS:
            api.cache, api.lists = kept
            known = answer(b"GET", target)
            api.cache, api.lists = memory(0), memory(0)
            assert known == answer(b"GET", target), (path, body, target)


LONG = (
    "/v1/health/state/any",
    "/v1/health/state/any?filter=Node!=n03",
    "/v1/health/service/web",
    "/v1/health/service/web?near=n07",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/services?node-meta=rack:1",
    "/v1/catalog/service/web",
    "/v1/coordinate/nodes",
    "/v1/internal/ui/catalog-changes",
    "/v1/internal/ui/nodes",
    "/v1/internal/ui/services",
    "/v1/internal/ui/catalog-overview",
    "/v1/internal/ui/sessions",
    "/v1/session/list",
    "/v1/query",
    "/v1/query/all/execute?near=n07",
)
KEPT = ("/v1/health/service/web", "/v1/catalog/nodes", "/v1/catalog/service/web")


SOME_RIGHTS = """
node_prefix "" { policy = "read" }
service "web" { policy = "read" }
session_prefix "n0" { policy = "read" }
query_prefix "n0" { policy = "read" }
operator = "read"
"""


@pytest.mark.parametrize("rules", ["", SOME_RIGHTS], ids=["all", "some"])
@pytest.mark.parametrize("target", LONG)
async def test_a_response_built_in_batches_equals_the_unbatched_response(
    target: str, rules: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whatever the steps are, it is the same."""
    agent = MemoryAgent()
    api = agent.api
    for number in range(30):
        name = f"n{number:02}"
        check = Check("", "c", "c", "passing", service_id="web")
        node = Node("", name, "10.0.0.1", "dc1", meta={"rack": "1"})
        service = Service("", "web", f"web{number % 5 or ''}")
        for command in (
            Register(node, service, [check], False),
            CoordinateBatch([(name, [number * 0.001] * 8, 0.1, 0.0, 0.0)]),
            SessionCreate(Session(name, "", name, 0, "release", "", [], None, [])),
            PreparedQuerySet(PreparedQuery(name, name if number else "all", service=ServiceQuery("web")), True),
        ):
            api.consensus.apply(command)  # type: ignore[attr-defined]
    if rules:
        access = ResolvedToken("a", Authorizer(parse_rules(rules), default=False))
        monkeypatch.setattr(Caller, "resolve_token", lambda self, token: access)
        api.resolver = SimpleNamespace(prefetch=None)
    at_once = await reply_of(agent.begin("GET", target))
    api.cache, api.lists = memory(), memory()
    monkeypatch.setattr("pyconsul.system.time_slices.BATCH_ROWS", 4)
    monkeypatch.setattr("pyconsul.api.chunked_json.BATCH_ROWS", 4)
    answer = agent.begin("GET", target)
    assert not isinstance(answer, Response) or isinstance(answer, StreamedResponse) or at_once.status != 200
    in_steps = await reply_of(answer)
    assert in_steps == at_once
    again = agent.begin("GET", target)
    assert (type(again) is Response) is (target in KEPT or "/services" in target or at_once.status != 200)
    assert (await reply_of(again)).body == at_once.body


def test_the_cache_evicts_the_oldest_entries_and_skips_large_ones() -> None:
    most = 1000 - ENTRY_BYTES
    kept: Cache[str] = Cache(1000 * SHARE_MAX)
    for number in range(SHARE_MAX + 1):
        kept.put(number, 1, "x", most)
    kept.put("large", 1, "x", most + 1)
    assert [kept.find(each, 1) for each in (0, 1, SHARE_MAX, "large")] == [None, "x", "x", None]
    kept.put(1, 2, "y", most)
    assert (kept.find(1, 1), kept.find(1, 2), kept.find(2, 1)) == (None, "y", "x")


def test_a_cache_with_room_for_more_bytes_evicts_its_oldest_entry_at_the_limit_of_entries() -> None:
    kept: Cache[str] = Cache(2**40)
    for number in range(ENTRIES_MAX + 1):
        kept.put(number, 1, "x", 1)
    assert [kept.find(each, 1) for each in (0, 1, ENTRIES_MAX)] == [None, "x", "x"]


@pytest.mark.parametrize("target", ["/v1/catalog/nodes", "/v1/kv/?recurse", "/v1/query/q/execute?cached"])
async def test_a_cached_response_does_not_keep_the_rules_of_a_deleted_token(target: str) -> None:
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/kv/a", b"1")
    await agent.ask("POST", "/v1/query", {"Name": "q", "Service": {"Service": "db"}})
    agent.api.resolver = tokens = SomeTokens(job='key "a" { policy = "read" }')
    authorizer = weakref.ref(tokens.resolve("job").authorizer)
    await agent.ask("GET", target, token="job")
    assert agent.api.cache.size or agent.api.key_lists.size or agent.api.response_cache._cache.size
    tokens.revoke("job")
    await agent.ask("PUT", "/v1/kv/b", b"1", token="managing")
    gc.collect()
    assert authorizer() is None


@pytest.mark.storage
def test_restoring_a_snapshot_with_the_same_index_invalidates_the_cache() -> None:
    kept, store, other = memory(), Store(), Store()
    store.kv.set(5, b"a", b"1", 0)
    other.kv.set(5, b"a", b"2", 0)
    before = PrefixQuery(asked(kept, b"a")).respond(store, META)
    contents = other.freeze()
    contents.rows = {part: list(rows) for part, rows in contents.rows.items()}
    store.replace(contents)
    assert PrefixQuery(asked(kept, b"a")).respond(store, META).body != before.body


RULES = 'key_prefix "" { policy = "read" } key_prefix "k/03" { policy = "deny" }'


@pytest.mark.parametrize("rules", ["", RULES])
@pytest.mark.parametrize("separator", [None, b"", b"/", b"0"])
@pytest.mark.access_control
async def test_a_long_key_list_is_streamed_with_bounded_work_per_chunk(
    rules: str, separator: bytes | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """However many keys there are, and whatever part of them is shown."""
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 8)
    monkeypatch.setattr("pyconsul.api.keys.kv_lists.UNSTREAMED_ENTRIES_MAX", 64)
    monkeypatch.setattr("pyconsul.api.keys.kv_lists.PART_ROWS", 64)
    looked: set[Block[Any]] = set()
    names = vars(Block)["names"].fget

    def counted(block: Block[Any]) -> Any:
        looked.add(block)
        return names(block)

    kv = Store().kv
    for number in range(2000):
        kv.set(number + 2, b"k/%04d" % (number * 7 % 2000), b"", 0)
    store = Store()
    store.kv = kv
    call = asked(memory(), b"k/", separator=separator or b"")
    if rules:
        call.access = ResolvedToken("a", Authorizer(parse_rules(rules), default=False))
    monkeypatch.setattr(Block, "names", property(counted))
    read = PrefixQuery(call) if separator is None else KeyNamesQuery(call)
    answer = read.respond(acl_filtered(call.access, store), META)
    assert isinstance(answer, StreamedResponse)
    found: list[Any] = []
    longest = len(looked)
    async for part in answer.pieces:
        found += wire.decode(part) if part else []
        longest = max(longest, len(looked))
        looked.clear()
    assert longest < 50
    shown = [key.decode() for key in kv.keys(b"k/", separator or b"") if not rules or not key.startswith(b"k/03")]
    assert [each if isinstance(each, str) else each["Key"] for each in found] == shown
