"""``/v1/stream``: its events, when it resumes, when it ends, and what it costs."""

import asyncio
import gc
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing

import pytest

from pyconsul.api.blocking import response_of
from pyconsul.api.feed import event_encoder, publisher
from pyconsul.api.stream import handler, subscription
from pyconsul.api.stream.events import HEARTBEAT
from pyconsul.model.acl import Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.txn import KVOp, ServiceOp
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import StreamedResponse
from pyconsul.net.http.streaming import PIECE_BYTES
from pyconsul.state.acl import TOKENS
from pyconsul.state.changes import feed, recent_changes
from pyconsul.state.fsm.commands import (
    AclDelete,
    AclSet,
    Deregister,
    HistoryExclude,
    HistoryForget,
    HistoryKeep,
    KVDelete,
    KVDeleteTree,
    KVSet,
    Register,
    Txn,
)
from pyconsul.state.history import key_history
from pyconsul.state.history.pages import VALUE_MAX
from pyconsul.telemetry.names import FEED_ENCODED
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent, headers_of
from tests.support.feed_subscribers import FeedServer, set_policy, through_primary
from tests.unit.api.stream.reader import Reader, identity, until
from tests.unit.rpc.forwarding.client_and_server import connected

NODE = Node("", "n", "10.0.0.1", "dc1")
Follow = Callable[..., Awaitable[Reader]]


@pytest.fixture
async def server() -> FeedServer:
    """Its index is 10."""
    server = FeedServer(None)
    server.consensus.machine.skip(9)
    server.apply(KVSet(b"a/0", b"0"))
    return server


@pytest.fixture
async def follow(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Follow]:
    monkeypatch.setattr(publisher, "PAUSE_SECONDS_MAX", 0)
    monkeypatch.setattr(publisher, "TICK_SECONDS", 0.001)
    readers: list[Reader] = []

    async def follow(at, query: str = "kv=a/", token: str = "") -> Reader:
        readers.append(reader := await Reader(query, token).connect(at.app))
        await until(lambda: not reader.is_connected or any(each.name != "snapshot" for each in reader.seen))
        return reader

    yield follow
    for reader in readers:
        await reader.disconnect()


def guarded(rules: str) -> FeedServer:
    server = FeedServer()
    server.apply(set_policy("p", rules))
    server.apply(AclSet(Token("accessor", "t", policies=["p"])))
    return server


def changes(event) -> list[tuple[str, ...]]:
    return [(change["Op"], *identity(change)) for change in event.data["Changes"]]


async def test_streamed_entries_equal_those_of_plain_reads(follow: Follow) -> None:
    agent = MemoryAgent()
    agent.backend.consensus.apply(KVSet(b"a/\n\ndata: \r\xff", b"\0", 7))
    agent.backend.consensus.apply(Register(NODE, Service("", "w", "web", ["x"]), [Check("", "c", "c")]))
    reader = await follow(agent, "kv=a/&service=WEB")
    assert reader.names == ["snapshot", "snapshot", "end-of-snapshot"]
    assert [each.id for each in reader.seen] == [0, 0, agent.backend.consensus.store.state_index]
    reads = [*await agent.ask("GET", "/v1/kv/a/?recurse"), *await agent.ask("GET", "/v1/health/service/web")]
    assert list(reader.view.values()) == reads
    assert headers_of(reader.response)["Content-Type"] == "text/event-stream"


@pytest.mark.parametrize("resumes", [False, True])
async def test_a_raft_entry_becomes_one_event_that_lists_its_changes_in_order(
    server, follow: Follow, resumes: bool
) -> None:
    server.apply(Register(NODE, Service("", "w", "web")))
    reader = await follow(server, "kv=b/&kv=a/&service=web&service=api")
    if resumes:
        await reader.disconnect()
    keys = [KVOp("set", b"b/1"), KVOp("set", b"c"), KVOp("delete", b"a/0"), KVOp("set", b"b/1", b"again")]
    server.apply(Txn([ServiceOp("set", Service("n", "w", "api")), *keys]))
    server.apply(Txn([KVOp("set", b"a/rolled-back"), KVOp("check-index", b"c", index=999)]))
    server.apply(KVSet(b"b/1", b"again"))  # changes nothing
    server.apply(KVSet(b"b/2", b""))
    server.apply(KVDeleteTree(b""))
    server.apply(Deregister("n"))
    if resumes:
        await reader.connect(server.app)
    await reader.got("change", 4)
    assert [(each.id, changes(each)) for each in reader.seen if each.name == "change"] == [
        (12, [("put", "b/1"), ("delete", "a/0"), ("put", "b/1"), ("delete", "n", "w"), ("put", "n", "w")]),
        (15, [("put", "b/2")]),
        (16, [("delete", "b/1"), ("delete", "b/2")]),
        (17, [("delete", "n", "w")]),
    ]
    assert "reset" not in reader.names


@pytest.mark.parametrize(
    ("query", "last_id", "reason"),
    [
        ("index=19", None, None),
        ("index=10", 19, None),
        ("index=10", None, subscription.NOT_KEPT),
        ("index=19", 0, handler.INTERRUPTED),
        ("index=21", None, subscription.UNKNOWN_INDEX),
    ],
)
async def test_a_reconnecting_stream_gets_the_missed_changes_or_a_reset_reason_and_a_new_snapshot(
    server, query: str, last_id, reason, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recent_changes, "RECENT_BYTES_MAX", 5 * recent_changes.CHANGE_BYTES)
    for number in range(11, 21):
        server.apply(KVSet(b"a/0", b"%d" % number))
    reader = Reader(f"kv=a/&{query}")
    reader.last_id = last_id
    await reader.connect(server.app)
    await until(lambda: reader.last_id == 20)
    assert reader.names == (["reset", "snapshot", "end-of-snapshot"] if reason else ["change"])
    assert not reason or reader.seen[0].data == {"Reason": reason}
    await reader.disconnect()


async def test_heartbeats_advance_the_last_event_id_so_that_a_quiet_stream_resumes_without_a_reset(
    server, follow: Follow, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recent_changes, "RECENT_BYTES_MAX", 5 * recent_changes.CHANGE_BYTES)
    monkeypatch.setattr(handler, "HEARTBEAT_SECONDS", 0.001)
    reader = await follow(server)
    for number in range(20):
        server.apply(KVSet(b"elsewhere", b"%d" % number))
    await until(lambda: reader.last_id == 30 and reader.seen[-1].id is None)
    await reader.disconnect()
    server.apply(KVDelete(b"a/0"))
    await reader.connect(server.app)
    assert (await reader.got("change")).id == 31
    assert "reset" not in reader.names


@pytest.mark.parametrize("limit", ["DELETED_KEYS_MAX", "EVENT_BYTES_MAX"])
async def test_an_oversized_change_resets_only_streams_of_the_affected_prefixes(
    server, follow: Follow, limit: str, monkeypatch
) -> None:
    monkeypatch.setattr(recent_changes, limit, {"DELETED_KEYS_MAX": 2, "EVENT_BYTES_MAX": 600}[limit])
    server.apply(Txn([KVOp("set", b"a/b/%d" % number) for number in range(3)]))
    above, below, beside = [await follow(server, f"kv={prefix}") for prefix in ("a/", "a/b/", "a/0")]
    server.apply(KVSet(b"a/0", b"1"))
    server.apply(KVDeleteTree(b"a/b"))
    server.apply(KVSet(b"a/0", b"2"))
    for reader in (above, below):
        await reader.got("end-of-snapshot", 2)
        assert (await reader.got("reset")).data == {"Reason": subscription.TOO_LARGE}
    await beside.got("change", 2)
    assert (list(above.view), below.view, "reset" in beside.names) == ([("a/0",)], {}, False)


async def test_a_check_change_on_a_node_with_too_many_instances_resets_service_streams(
    server, follow: Follow, monkeypatch
) -> None:
    monkeypatch.setattr(recent_changes, "INSTANCES_MAX", 2)
    for number in range(3):
        server.apply(Register(NODE, Service("", f"w{number}", "web")))
    reader = await follow(server, "service=web")
    server.apply(Register(NODE, None, [Check("", "c", "c")]))
    await reader.got("end-of-snapshot", 2)
    assert [len(instance["Checks"]) for instance in reader.view.values()] == [1, 1, 1]


async def test_a_slow_reader_has_a_bounded_buffer_and_is_reset_only_once_changes_are_evicted(
    server, follow, monkeypatch
) -> None:
    monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 4 * feed.ITEM_BYTES)
    monkeypatch.setattr(recent_changes, "RECENT_BYTES_MAX", 100 * recent_changes.CHANGE_BYTES)
    reader = await follow(server)
    stream = next(iter(server.publisher._all.members))._subscriber.stream
    for count, name in ((50, "change"), (200, "reset")):
        reader.reading.clear()
        for number in range(count):
            server.apply(KVSet(b"a/0", b"%d" % (count + number)))
            await server.settle()
        assert stream.unsent_bytes < 300
        reader.reading.set()
        await until(lambda: reader.last_id == server.consensus.store.state_index)
        assert reader.names.count(name) == (50 if name == "change" else 1)


async def test_a_change_is_encoded_once_for_all_readers_of_its_prefix(server, follow: Follow) -> None:
    readers = [await follow(server, f"kv=a/&kv=own/{number}/") for number in range(30)]
    server.apply(KVSet(b"a/0", b"1"))
    for reader in readers:
        await reader.got("change")
    assert server.count(FEED_ENCODED) == 1
    server.apply(KVSet(b"own/7/x", b""))
    await asyncio.sleep(0)
    assert len(server.publisher._queue) == 1


@pytest.mark.access_control
async def test_a_stream_is_acl_filtered_and_ends_when_its_token_is_deleted(follow: Follow) -> None:
    server = guarded('key_prefix "a/" { policy = "read" } key "a/secret" { policy = "deny" }')
    server.apply(KVSet(b"a/secret", b""))
    reader = await follow(server, "kv=a/&kv=b/&service=web", "t")
    server.apply(Register(NODE, Service("", "w", "web")))
    server.apply(Txn([KVOp("delete", b"a/secret"), KVOp("set", b"a/1"), KVOp("set", b"b/1")]))
    assert changes(await reader.got("change")) == [("put", "a/1")]
    server.apply(set_policy("p", 'key_prefix "b/" { policy = "read" }'))
    await reader.got("end-of-snapshot", 2)
    assert list(reader.view) == [("b/1",)]
    server.apply(AclDelete(TOKENS, ["t"]))
    server.apply(KVSet(b"b/after", b""))
    ending = (await reader.got("end")).data
    assert ending["Status"] == 403 and ending["Error"].endswith("ACL not found")
    await reader.task
    assert (reader.names[-2:], reader.names.count("change")) == (["end-of-snapshot", "end"], 1)


@pytest.mark.access_control
async def test_a_stream_of_a_deleted_token_is_freed_without_the_garbage_collector(follow: Follow) -> None:
    def subscriptions() -> int:
        return sum(type(each) is subscription.LogSubscription for each in gc.get_objects())

    gc.disable()
    try:
        before, server = subscriptions(), guarded('key_prefix "" { policy = "read" }')
        reader = await follow(server, token="t")
        server.apply(AclDelete(TOKENS, ["t"]))
        await reader.task
        del reader.response
        await server.settle()
        assert subscriptions() <= before
    finally:
        gc.enable()


@pytest.mark.access_control
async def test_a_stream_ends_with_403_when_its_token_expires(follow: Follow) -> None:
    server = guarded('key_prefix "" { policy = "read" }')
    server.apply(AclSet(Token("accessor", "t", policies=["p"], expires_ns=int(server.clock.wall() + 60) * 10**9)))
    reader = await follow(server, token="t")
    server.clock.offset_s += 61
    assert (await reader.got("end")).data["Status"] == 403


@pytest.mark.access_control
async def test_a_stream_resumes_with_a_primary_datacenter_token_and_ends_on_its_deletion(follow: Follow) -> None:
    primary = guarded('key_prefix "" { policy = "read" }')
    server = FeedServer(lambda own, _: through_primary(own, primary.publisher.api.resolver))
    server.apply(KVSet(b"a/1", b""))
    reader = await follow(server, f"kv=a/&index={server.consensus.store.state_index - 1}", "t")
    await reader.got("change")
    primary.apply(AclDelete(TOKENS, ["t"]))
    server.clock.offset_s += 60
    assert (await reader.got("end")).data["Status"] == 403


@pytest.mark.access_control
@pytest.mark.parametrize("rules", ["", 'acl = "write"'])
async def test_a_token_that_the_datacenter_does_not_store_gets_missed_former_values_only_with_acl_write(
    follow: Follow, rules: str
) -> None:
    primary = guarded(f'key_prefix "" {{ policy = "read" }} {rules}')
    server = FeedServer(lambda own, _: through_primary(own, primary.publisher.api.resolver))
    server.apply(KVSet(b"b", b""))
    before = server.consensus.store.state_index
    for each in (KVSet(b"a/1", b"secret"), KVDelete(b"a/1"), KVSet(b"a/2", b"")):
        server.apply(each)
    reader = await follow(server, f"kv=a/&index={before}", "t")
    await until(lambda: ("a/2",) in reader.view)
    assert reader.names.count("change") == (3 if rules else 0)
    assert rules or 'only a token with acl = "write"' in (await reader.got("reset")).data["Reason"]


@pytest.mark.access_control
async def test_a_stream_that_resumes_before_the_time_of_its_token_says_which_token_gets_the_values(
    follow: Follow,
) -> None:
    server = guarded('key_prefix "" { policy = "read" }')
    before = server.consensus.store.state_index
    for each in (KVSet(b"a/1", b"secret"), KVDelete(b"a/1"), AclSet(Token("later", "later", policies=["p"]))):
        server.apply(each)
    reader = await follow(server, f"kv=a/&index={before}", "later")
    await reader.got("end-of-snapshot")
    assert reader.names == ["reset", "end-of-snapshot"]
    assert (await reader.got("reset")).data == {"Reason": subscription.TOKEN_CHANGED}


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("query", "token", "status", "text"),
    [
        ("", "t", 400, "give kv=PREFIX or service=NAME"),
        ("service=", "t", 400, "Missing service name"),
        ("kv=a&" * 257, "t", 400, "at most 256"),
        ("kv=a&index=x", "t", 400, "Invalid index"),
        ("kv=a&dc=dc2", "t", 400, 'Cannot stream from datacenter "dc2"'),
        ("kv=a", "unknown", 403, "ACL not found"),
        ("kv=b", "t", 403, "lacks permission 'key:read' on \"b\""),
        ("service=web", "t", 403, "lacks permission 'service:read' on \"web\""),
        ("kv=&dc=dc1", "t", 200, ""),
    ],
)
async def test_an_invalid_stream_request_is_refused(
    follow: Follow, query: str, token: str, status: int, text: str
) -> None:
    response = (await follow(guarded('key_prefix "a" { policy = "read" }'), query, token)).response
    assert (response.status, text in response.body.decode()) == (status, True)


@pytest.mark.parametrize(
    ("command", "level", "require_write", "reason"),
    [
        (None, "read", False, ""),
        (None, "read", True, subscription.FORMER_VALUES),
        (None, "write", True, ""),
        (HistoryForget(b"a/1", False), "write", False, subscription.FORGOTTEN),
        (HistoryExclude([b"a/"], 0), "write", False, subscription.EXCLUDED_KEY),
        (HistoryKeep(False), "write", False, subscription.HISTORY_OFF),
        (HistoryKeep(False), "read", True, subscription.HISTORY_OFF),
    ],
)
async def test_resuming_resets_instead_of_replaying_values_hidden_from_the_key_history(
    follow, command, level, require_write, reason
):
    server = guarded(f'key_prefix "" {{ policy = "{level}" }}')
    server.app.configure(agent_config(key_history={"require_write": require_write}))
    live, before = await follow(server, token="t"), server.consensus.store.state_index
    for each in (KVSet(b"a/1", b"secret"), KVSet(b"a/1", b"new"), *filter(None, [command]), KVSet(b"a/2", b"")):
        server.apply(each)
    readers = [live, *[await follow(server, f"kv=a/&index={before + skipped}", "t") for skipped in (0, 1)]]
    await until(lambda: all(("a/2",) in reader.view for reader in readers))
    assert [reader.names.count("change") for reader in readers] == [3, 0 if reason else 3, 2]
    assert not reason or (await readers[1].got("reset")).data == {"Reason": reason}


def rewrites(count: int) -> list[KVSet]:
    return [KVSet(b"a/1", b"%d" % number) for number in range(count)]


LARGE = b"x" * (VALUE_MAX + 1)
COALESCED = rewrites(4 * key_history.PACE_MAX)
MISSED = {
    "the largest value that is kept": ([KVSet(b"a/1", LARGE[1:]), KVDelete(b"a/1")], ""),
    "a large value that is still there": ([KVSet(b"a/1", LARGE)], ""),
    "a large value": ([KVSet(b"a/1", LARGE), KVSet(b"a/1", b"")], subscription.LARGE_VALUE),
    "a large value in a deleted folder": ([KVSet(b"a/1", LARGE), KVDeleteTree(b"a/")], subscription.LARGE_VALUE),
    "coalesced changes": (COALESCED, ""),
    "coalesced changes that were forgotten": ([*COALESCED, HistoryForget(b"a/1", False)], subscription.FORGOTTEN),
    "a value within a transaction": ([Txn([KVOp("set", b"a/1", b"1"), KVOp("set", b"a/1", b"2")])], ""),
    "a value of a key that was excluded": (
        [HistoryExclude([b"a/"], 0), *rewrites(2), HistoryExclude([], 0)],
        subscription.BEFORE_HISTORY,
    ),
    "a value before the history": ([HistoryKeep(False), *rewrites(2), HistoryKeep(True)], subscription.BEFORE_HISTORY),
}


@pytest.mark.parametrize(("commands", "reason"), MISSED.values(), ids=MISSED)
async def test_a_resumed_stream_replays_all_missed_changes_or_resets_if_the_key_history_lacks_one(
    server, follow, commands, reason
):
    for each in (*commands, KVSet(b"a/last", b"")):
        server.apply(each)
    reader = await follow(server, "kv=a/&index=10")
    await until(lambda: reader.last_id == server.consensus.store.state_index)
    assert reader.names == (["reset", "snapshot", "end-of-snapshot"] if reason else ["change"] * (len(commands) + 1))
    assert not reason or (await reader.got("reset")).data == {"Reason": reason}


async def test_a_resume_does_not_reveal_a_key_erased_from_the_history(server, follow: Follow) -> None:
    server.apply(KVDelete(b"a/0"))
    server.apply(HistoryForget(b"a/0", False))
    reader = await follow(server, "kv=a/&index=10")
    await reader.got("end-of-snapshot")
    assert reader.names == ["reset", "end-of-snapshot"]


async def test_streaming_a_prefix_needs_list_permission_with_enable_key_list_policy(follow: Follow) -> None:
    server = guarded('key_prefix "a" { policy = "read" } key_prefix "b" { policy = "list" }')
    server.app.configure(agent_config(acl={"enable_key_list_policy": True}))
    assert [(await follow(server, query, "t")).response.status for query in ("kv=a&kv=b", "kv=b")] == [403, 200]


@pytest.mark.parametrize(
    ("blocked", "status"), [("/v1/kv", 403), ("/v1/kv/secret/", 403), ("/v1/health", 403), ("/v1/health/node", 200)]
)
async def test_the_block_endpoints_setting_also_refuses_streams_of_the_blocked_data(
    follow: Follow, blocked: str, status: int
) -> None:
    agent = MemoryAgent(agent_config(http_config={"block_endpoints": [blocked]}))
    assert (await follow(agent, "kv=")).response.status == status


async def test_a_snapshot_comes_in_events_below_64_kib_unless_one_value_is_larger(server) -> None:
    for number in range(700):
        server.apply(KVSet(b'b/%d,{"Op":\n' % number, b"x" * (70_000 if number == 300 else 16)))
    for number in range(200):
        server.apply(Register(NODE, Service("", f"w{number}", "web", ["x" * 200])))
    reader = await Reader("kv=b/&service=web").connect(server.app)
    await reader.got("end-of-snapshot")
    await reader.disconnect()
    assert len(reader.view) == 900
    large = [each for each in reader.seen if len(json.dumps(each.data, separators=",:")) > 65_000]
    assert [len(each.data["Changes"]) for each in large] == [1]


async def test_a_kv_stream_through_a_client_agent_resumes_after_a_disconnect_and_ends_at_shutdown(
    follow: Follow,
) -> None:
    async with connected() as pair:
        await pair.put("/v1/kv/a/1", b"x" * 400_000)
        reader = await follow(pair)
        await pair.put("/v1/kv/a/2", b"")
        await reader.got("change")
        await reader.disconnect()
        await until(lambda: not len(pair.server.publisher))
        await pair.put("/v1/kv/a/3", b"")
        await reader.connect(pair.app)
        await reader.got("change", 2)
        assert (list(reader.view), "reset" in reader.names) == ([("a/1",), ("a/2",), ("a/3",)], False)
        reader.response.hurry()
        await reader.task


async def test_no_heartbeat_is_sent_before_the_reader_has_caught_up(server, follow: Follow) -> None:
    """Clients take a heartbeat as proof that they have all earlier changes."""
    reader = await follow(server)
    reader.reading.clear()
    for number in range(600):
        server.apply(KVSet(b"a/%d" % number, b"new"))
        if number == 300:  # the subscription takes these, and stalls
            await server.settle()
    (subscription,) = server.publisher._all.members
    subscription.heartbeat()
    reader.seen.clear()
    reader.reading.set()
    assert (await reader.got("")) is reader.seen[-1]
    assert reader.last_id == server.consensus.store.state_index


async def test_large_event_is_charged_to_a_stream_only_if_it_is_not_shared(server: FeedServer) -> None:
    async def held_after_first_piece(query: str, write: Callable[[], object] = lambda: None) -> int:
        response = await response_of(server.app.handle(Request(b"GET", f"/v1/stream?{query}".encode())))
        assert isinstance(response, StreamedResponse) and response.held_bytes is not None
        async with aclosing(response.pieces) as pieces:
            assert await anext(pieces) == HEARTBEAT
            write()
            assert len(await anext(pieces)) == PIECE_BYTES
            held = response.held_bytes()
        assert response.held_bytes() == 0
        return held

    large = KVSet(b"a/large", b"x" * 500_000)
    assert await held_after_first_piece("kv=a/&index=10", lambda: server.apply(large)) == 0
    assert await held_after_first_piece("kv=a/&index=10") > len(large.value)


async def test_buffered_events_do_not_keep_their_encodings_for_long(
    server: FeedServer, follow: Follow, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_encoder, "KEEP_SECONDS", 0)
    reader = await follow(server)
    for command in (KVSet(b"a/1", b"1"), KVDelete(b"a/1"), KVSet(b"a/2", b"2")):
        server.apply(command)
    await reader.got("change", 3)
    newest_first = server.consensus.store.watches.recent.topics[b"a/"].after(0)
    assert [bool(event.changes[0].encoded) for event in newest_first] == [True, False, False]
