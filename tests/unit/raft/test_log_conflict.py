"""A server whose recovered log contradicts the leader's stops, and neither reads nor commits rely on that log."""

import pytest

from pyconsul.errors import LogConflictError
from pyconsul.raft.core import RaftRole
from pyconsul.raft.messages import (
    AppendRequest,
    HardState,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    ReadState,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    VoteReply,
    VoteRequest,
)
from tests.unit.raft.harness import Bench, entry, log_of, members

TERM = 9
"""The new leader's."""


def meta(index: int, term: int) -> SnapshotMeta:
    return SnapshotMeta(index, term, members("a", "b", "c"), index)


def recovered() -> Bench:
    """A server after ``peers.json``: nothing but a snapshot up to entry 100 of term 5."""
    return Bench([], HardState(TERM - 1), meta(100, 5))


def append(index: int, term: int, count: int = 0, commit: int = 0) -> AppendRequest:
    entries = [entry(TERM, index + 1 + number, b"secret") for number in range(count)]
    return AppendRequest("b", "a", TERM, index, term, commit, entries)


def snapshot(index: int, term: int) -> SnapshotChunk:
    return SnapshotChunk("b", "a", TERM, meta(index, term), 0, b"secret", 6, True)


CONFLICTS = {
    "the leader's log is shorter": append(10, 5, 1),
    "the leader's log is shorter, heartbeat": append(12, TERM),
    "the leader's log is shorter by one entry": append(99, 5, 1),
    "the leader's entries pass the end": append(90, 5, 20),
    "the leader's log has grown longer": append(100, TERM, 3),
    "same index, later term": append(100, 6, 1),
    "same index, earlier term": append(100, 4, 1),
    "the leader's log is longer, of an earlier term": append(150, 4, 1),
    "a shorter snapshot": snapshot(50, TERM),
    "a snapshot of the same index, later term": snapshot(100, TERM),
    "a snapshot of the same index, earlier term": snapshot(100, 4),
    "a longer snapshot of an earlier term": snapshot(150, 4),
}


@pytest.mark.parametrize("name", CONFLICTS)
def test_a_recovered_log_that_contradicts_the_leader_stops_the_server_at_every_start(name: str) -> None:
    state = HardState(TERM - 1)
    for _ in range(2):
        bench = Bench([], state, meta(100, 5))
        with pytest.raises(LogConflictError, match=r"contradicts the leader's.*peers\.json.*folder raft") as stop:
            bench.raft.step(CONFLICTS[name])
        assert "secret" not in str(stop.value)
        bench.drain()
        assert not (bench.sent or bench.sent_after_sync or bench.entries or bench.chunks)
        state = bench.states[-1] if bench.states else state


def test_a_server_that_was_left_out_of_the_recovery_stops_if_the_leader_lacks_its_committed_entries() -> None:
    bench = Bench(log_of(2, 2, 2, 2), HardState(2, commit=4))
    with pytest.raises(LogConflictError, match=r"entry 4 of term 9, .* committed entry 4 of term 2"):
        bench.raft.step(append(3, 2, 1))


def asks_for_read_index(bench: Bench) -> int:
    bench.raft.step(append(0, 0, commit=20))
    bench.raft.read_index(7)
    (request,) = bench.take(ReadIndexRequest)
    return request.context


@pytest.mark.parametrize("index", [20, 100])
def test_a_read_index_within_the_recovered_log_stops_the_server_instead_of_allowing_the_read(index: int) -> None:
    bench = recovered()
    context = asks_for_read_index(bench)
    with pytest.raises(LogConflictError):
        bench.raft.step(ReadIndexReply("b", "a", TERM, context, index))
    assert bench.drain().reads == []


@pytest.mark.parametrize("index", [0, 101])
def test_a_read_index_that_is_refused_or_beyond_the_recovered_log_is_no_conflict(index: int) -> None:
    bench = recovered()
    bench.raft.step(ReadIndexReply("b", "a", TERM, asks_for_read_index(bench), index))
    assert bench.drain().reads == [ReadState(7, index)]


def test_a_follower_recovered_by_peers_json_acks_no_entry_if_a_heartbeat_has_a_lower_commit_index() -> None:
    assert recovered().append(TERM, (0, 0), commit=99).match == 0


def test_a_log_recovered_by_peers_json_is_unconfirmed_until_the_leader_appends_to_it() -> None:
    bench = recovered()
    bench.append(TERM, (0, 0), commit=200)
    assert bench.raft.is_unconfirmed
    assert bench.append(TERM, (100, 5), entry(TERM, 101)).match == 101
    assert not bench.raft.is_unconfirmed


def test_recovery_snapshot_of_the_current_term_needs_no_confirmation_by_a_leader() -> None:
    assert not Bench([], HardState(5), meta(100, 5)).raft.is_unconfirmed


@pytest.mark.parametrize("term", [5, TERM])
def test_a_longer_snapshot_of_the_leader_replaces_a_recovered_log(term: int) -> None:
    bench = recovered()
    assert bench.append(TERM, (150, term)).conflict_index == 101
    bench.raft.step(snapshot(150, term))
    assert bench.drain().chunks
    assert not bench.raft.snapshot_installed(meta(150, term))
    assert bench.take(SnapshotReply)[-1].installed


LATE = {
    "a heartbeat": append(0, 0),
    "entries that are compacted here": AppendRequest("b", "a", TERM, 10, 3, 0, [entry(3, 11), entry(5, 12)]),
    "entries that pass the snapshot": AppendRequest("b", "a", TERM, 99, 4, 0, [entry(5, 100), entry(TERM, 101)]),
    "an older snapshot": snapshot(50, 4),
    "the same snapshot": snapshot(100, 5),
    "entries of a deposed leader": AppendRequest("b", "a", 7, 10, 5, 0, [entry(7, 11)]),
    "a snapshot of a deposed leader": SnapshotChunk("b", "a", 7, meta(50, 7), 0, b"", 0, True),
}


@pytest.mark.parametrize("name", LATE)
def test_a_recovered_server_answers_late_and_repeated_messages_without_reporting_a_conflict(name: str) -> None:
    bench = recovered()
    for _ in range(2):
        bench.raft.step(LATE[name])
    bench.drain()
    assert len(bench.sent + bench.sent_after_sync) == 2
    assert bench.raft.log.term(100) == 5


def test_recovered_server_votes_for_a_newer_conflicting_log_without_raising() -> None:
    bench = recovered().elapse()
    bench.raft.step(VoteRequest("b", "a", TERM + 1, 11, TERM))
    assert [reply.granted for reply in bench.take(VoteReply)] == [True]


def test_a_longer_recovered_log_gets_no_vote_from_servers_that_have_an_entry_of_the_new_leader() -> None:
    bench = Bench([entry(TERM, 11)], HardState(TERM), meta(10, 5)).elapse()
    bench.raft.step(PreVoteRequest("b", "a", TERM + 1, 100, 5))
    assert [reply.granted for reply in bench.take(PreVoteReply)] == [False]
    assert bench.raft.role is RaftRole.FOLLOWER


def test_a_leader_steps_down_if_a_snapshot_that_it_received_before_its_election_replaces_its_log() -> None:
    bench = Bench(log_of(2, 2))
    bench.raft.step(snapshot(3, TERM))
    bench.drain().lead(settle=False).drain().ack("b", index=0)
    assert not bench.raft.snapshot_installed(meta(3, TERM))
    assert bench.tick().drain().raft.role is RaftRole.FOLLOWER
