"""Serf's user events and queries, and the clocks that keep them from repeating after a restart."""

import pytest

from pyconsul.errors import CallerError, OverBudgetError
from pyconsul.gossip.context import KeyringChanged, QueryDone, QueryReply
from pyconsul.gossip.filters import node_filter, tag_filter
from pyconsul.gossip.keyring import Keyring
from pyconsul.gossip.member import VERSIONS, address_text
from pyconsul.gossip.messages import Alive, Dead
from pyconsul.gossip.msgpack_codec import pack
from pyconsul.gossip.queries import RELAYS_MAX, QueryOptions
from pyconsul.gossip.serf_messages import (
    ConflictResponse,
    JoinIntent,
    KeyRequest,
    KeyResponse,
    QueryResponse,
    Relay,
    RelayAddress,
    SerfQuery,
    UserEventMessage,
    decode_serf,
)
from tests.unit.gossip.harness import Bench, address_of

# --- user events ------------------------------------------------------------------------------------------------------


def user_events(bench: Bench) -> list[tuple[str, bytes]]:
    return [(event.name, event.payload) for event in bench.events if event.kind == "user"]


def test_fired_event_is_delivered_locally_and_broadcast(bench: Bench) -> None:
    bench.meet(1)
    bench.core.serf.fire_event("deploy", b"1")
    bench.forget()
    bench.core.serf.fire_event("deploy", b"2")
    bench.take()
    assert user_events(bench) == [("deploy", b"2")]
    bench.advance(0.3)
    assert {event.ltime for event in bench.sent_serf(UserEventMessage)} == {1, 2}


def test_duplicate_user_event_is_delivered_only_once(bench: Bench) -> None:
    for _ in range(3):
        bench.hear_serf(UserEventMessage(5, "a", b"1"))
    bench.hear_serf(UserEventMessage(5, "a", b"2"))
    bench.hear_serf(UserEventMessage(5, "b", b"1"))
    assert user_events(bench) == [("a", b"1"), ("a", b"2"), ("b", b"1")]
    assert bench.core.serf.events.clock.time == 6


def test_events_older_than_the_buffer_are_dropped(bench: Bench) -> None:
    bench.hear_serf(UserEventMessage(1000, "new", b""))
    bench.hear_serf(UserEventMessage(488, "old", b""))
    bench.hear_serf(UserEventMessage(490, "kept", b""))
    assert [name for name, _ in user_events(bench)] == ["new", "kept"]


def test_too_large_events_are_refused(bench: Bench) -> None:
    with pytest.raises(CallerError, match="exceeds sane limit of 512 bytes"):
        bench.core.serf.fire_event("e", bytes(512))
    assert bench.core.serf.events.clock.time == 1


# --- queries ----------------------------------------------------------------------------------------------------------


def query(**changes: object) -> SerfQuery:
    fields: dict[str, object] = {
        "ltime": 3, "id": 99, "address": address_of(1), "port": 8301, "source_node": "p1", "filters": (), "flags": 0,
        "relay_factor": 0, "timeout": 3_000_000_000, "name": "load", "payload": b"?",
    } | changes  # fmt: skip
    return SerfQuery(**fields)  # type: ignore[arg-type]


def test_a_query_is_acknowledged_once(bench: Bench) -> None:
    bench.forget()
    for _ in range(2):
        bench.hear_serf(query(flags=1))
    assert bench.sent_serf(QueryResponse) == [QueryResponse(3, 99, "me", 1)]


@pytest.mark.parametrize(
    ("item", "passes"),
    [
        (node_filter(["me", "x"]), True),
        (node_filter(["p1"]), False),
        (tag_filter("role", "^no"), True),
        (tag_filter("role", "web"), False),
        (tag_filter("absent", "^$"), True),
        (b"\1\x82\xa4Expr\xa1(\xa3Tag\xa4role", False),
        (b"\7", False),
        (b"", False),
    ],
)
def test_query_is_answered_only_if_its_filters_match_but_is_rebroadcast_either_way(
    bench: Bench, item: bytes, passes: bool
) -> None:
    bench.hear_serf(query(filters=(item,), flags=1))
    assert bool(bench.sent_serf(QueryResponse)) is passes
    assert len(bench.core.serf.queues.queries) == 1


@pytest.mark.parametrize(
    "filters",
    [
        (tag_filter("role", "(a?b?){200}"),) * 3,
        (tag_filter("role", ""),) * 200,
        (node_filter(["x" * 100] * 30),),
        (b"\1" + pack({"Expr": "(.{1,60}){1,16}", "Tag": "role"}),),
        (b"\1" + pack({"Expr": r"\pL" * 300, "Tag": "role"}),),
    ],
    ids=["programs", "filters", "names", "program", "categories"],
)
def test_query_with_too_expensive_filters_is_neither_answered_nor_rebroadcast(
    bench: Bench, filters: tuple[bytes, ...]
) -> None:
    with pytest.raises(OverBudgetError):
        bench.hear_serf(query(filters=filters, flags=1))
    bench.take()
    assert len(bench.core.serf.queues.queries) == 0
    assert bench.sent_serf(QueryResponse) == []


def test_query_with_the_no_broadcast_flag_is_answered_but_not_rebroadcast(bench: Bench) -> None:
    bench.hear_serf(query(flags=3))
    assert len(bench.core.serf.queues.queries) == 0
    assert bench.sent_serf(QueryResponse)


def test_query_response_is_relayed_through_as_many_members_as_the_relay_factor(bench: Bench) -> None:
    bench.meet(1, 2, 3)
    bench.forget()
    bench.hear_serf(query(relay_factor=2, flags=1))
    relays = bench.sent_serf(Relay)
    assert len(relays) == 2
    assert relays[0].to == RelayAddress(address_of(1), 8301)
    assert decode_serf(relays[0].message) == QueryResponse(3, 99, "me", 1)


def test_query_responses_of_other_members_are_relayed(bench: Bench) -> None:
    answer = QueryResponse(3, 99, "p2", 0, b"x")
    bench.forget()
    bench.hear_serf(Relay(RelayAddress(address_of(9), 8301), "p9", answer.encode()))
    assert bench.sent_serf(QueryResponse) == [answer]


def test_sent_query_collects_one_response_per_member_until_its_timeout(bench: Bench) -> None:
    bench.meet(1, 2)
    query_id = bench.core.serf.queries.send("load", b"", QueryOptions(want_acks=True, timeout=2.0))
    bench.take()
    for sender, payload in (("p1", b"1"), ("p1", b"again"), ("p2", b"2")):
        bench.hear_serf(QueryResponse(1, query_id, sender, 0, payload))
    bench.hear_serf(QueryResponse(2, query_id, "p3", 0, b"other time"))
    bench.hear_serf(QueryResponse(1, query_id + 1, "p3", 0, b"other id"))
    answers = [effect for effect in bench.other if isinstance(effect, QueryReply)]
    assert [(answer.sender, answer.payload) for answer in answers] == [("p1", b"1"), ("p2", b"2")]
    bench.advance(2.1)
    assert QueryDone(query_id) in bench.other
    bench.hear_serf(QueryResponse(1, query_id, "p3", 0, b"late"))
    assert len([effect for effect in bench.other if isinstance(effect, QueryReply)]) == 2


def test_default_query_timeout_grows_with_the_cluster_size(bench: Bench) -> None:
    bench.meet(*range(1, 9))
    assert bench.core.serf.queries.default_timeout() == pytest.approx(3.2)
    bench.meet(9)
    assert bench.core.serf.queries.default_timeout() == pytest.approx(6.4)


def test_conflict_query_returns_the_known_member_unless_it_names_the_local_node(bench: Bench) -> None:
    bench.meet(1)
    bench.forget()
    bench.hear_serf(query(name="_serf_conflict", payload=b"p1", id=1))
    bench.hear_serf(query(name="_serf_conflict", payload=b"stranger", id=2))
    bench.hear_serf(query(name="_serf_conflict", payload=b"me", id=3))
    known, unknown = bench.sent_serf(QueryResponse)
    state = decode_serf(known.payload)
    assert isinstance(state, ConflictResponse) and state.member is not None
    assert (state.member.name, state.member.tags) == ("p1", {"n": "1"})
    assert decode_serf(unknown.payload) == ConflictResponse(None)


def test_conflict_over_the_local_name_is_recorded_without_starting_a_resolution_query(bench: Bench) -> None:
    bench.hear(Alive(9, "me", address_of(66), 8301, b"\xff\x80", VERSIONS))
    assert not bench.core.serf.queries._open
    assert list(bench.core.serf.name_conflicts.rivals()) == [("me", f"{address_text(address_of(66))}:8301")]


def test_the_relay_factor_of_a_query_is_limited(bench: Bench) -> None:
    """The address that it goes to may be somebody's who has not asked."""
    bench.meet(*range(1, 41))
    bench.forget()
    bench.hear_serf(query(relay_factor=30, flags=1))
    assert 0 < len(bench.sent_serf(Relay)) <= RELAYS_MAX


# --- keys -------------------------------------------------------------------------------------------------------------


def key_answer(bench: Bench, operation: str, key: bytes = b"") -> KeyResponse:
    bench.forget()
    ltime = bench.core.serf.queries.clock.time
    body = KeyRequest(key).encode()
    bench.core.serf.user_message(query(ltime=ltime, name=f"_serf_{operation}", payload=body).encode())
    answer = decode_serf(bench.sent_serf(QueryResponse)[0].payload)
    assert isinstance(answer, KeyResponse)
    return answer


def test_keys_are_rotated_by_query(bench: Bench) -> None:
    old, new = bytes(16), bytes(range(32))
    ring = bench.security.ring = Keyring([old])
    assert key_answer(bench, "install-key", new).result
    assert ring.keys == [old, new]
    refused = key_answer(bench, "remove-key", old)
    assert (refused.result, refused.message) == (False, "Removing the primary key is not allowed")
    assert key_answer(bench, "use-key", new).result
    assert KeyringChanged((new, old)) in bench.other
    listed = key_answer(bench, "list-keys")
    assert (len(listed.keys), listed.primary_key) == (2, listed.keys[0])
    assert key_answer(bench, "remove-key", old).result
    assert ring.keys == [new]
    unknown = key_answer(bench, "use-key", bytes(24))
    assert (unknown.result, unknown.message) == (False, "Requested key is not in the keyring")
    assert not key_answer(bench, "install-key", bytes(5)).result


def test_key_queries_without_encryption_are_refused(bench: Bench) -> None:
    assert key_answer(bench, "install-key", bytes(16)).message == "No keyring to modify (encryption not enabled)"
    assert key_answer(bench, "list-keys").message == "Keyring is empty (encryption not enabled)"


def test_list_keys_response_is_truncated_if_the_keyring_is_too_large(bench: Bench) -> None:
    bench.security.ring = Keyring([index.to_bytes(32, "big") for index in range(40)])
    listed = key_answer(bench, "list-keys")
    assert listed.result and 0 < len(listed.keys) < 40
    assert f"first {len(listed.keys)} of 40" in listed.message


# --- restarts ---------------------------------------------------------------------------------------------------------


def test_restart_restores_lamport_clocks_and_peers_from_the_snapshot() -> None:
    lines = ["alive: p 1 10.0.0.1:8301", "alive: me 10.0.0.200:8301", "clock: 5", "event-clock: 6", "query-clock: 7"]
    bench = Bench(snapshot_lines=lines)
    serf = bench.core.serf
    assert (serf.clock.time, serf.events.clock.time, serf.queries.clock.time) == (6, 7, 8)
    assert bench.core.restored_nodes == {"p 1": "10.0.0.1:8301"}
    bench.hear_serf(UserEventMessage(6, "seen", b""))
    bench.hear_serf(UserEventMessage(7, "new", b""))
    assert [name for name, _ in user_events(bench)] == ["new"]
    bench.hear_serf(query(ltime=7))


@pytest.mark.storage
def test_members_clocks_and_the_leave_are_recorded_for_the_snapshot() -> None:
    bench = Bench(snapshot_lines=[])
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p2"))
    bench.hear_serf(UserEventMessage(9, "e", b""))
    bench.hear_serf(JoinIntent(4, "p1"))
    bench.core.serf.poll_clock()
    bench.take()
    met = ["alive: p1 10.0.0.1:8301", "not-alive: p1", "failed: p1 10.0.0.1:8301"]
    assert bench.records == ["alive: me 10.0.0.200:8301", *met, "event-clock: 9", "clock: 4"]
    bench.core.serf.begin_leave()
    bench.hear_serf(UserEventMessage(10, "e", b""))
    assert bench.records[-1] == "leave"
