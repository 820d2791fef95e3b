"""Compaction and snapshots in chunks (Ongaro's dissertation, chapter 5)."""

import itertools

import pytest

from pyconsul.errors import InvariantError, PeerError
from pyconsul.raft.config import encode_configuration
from pyconsul.raft.core import RaftRole
from pyconsul.raft.messages import (
    CONFIG,
    AppendReply,
    AppendRequest,
    ChunkRequest,
    Entry,
    HardState,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
)
from pyconsul.raft.progress import SendState
from tests.unit.raft.harness import Bench, entry, log_of, members

META = SnapshotMeta(9, 3, members("a", "b", "c"), 1)


def compacted() -> Bench:
    """A leader whose log begins after index 8, with follower c that has nothing."""
    bench = Bench(entries=log_of(*[1] * 9), trailing_entries=2).lead(settle=False).drain()
    bench.ack("b")
    raft = bench.raft
    assert raft.commit_index == 11
    raft.compact(raft.snapshot_saved(raft.snapshot_meta(10)))
    bench.forget()
    raft.step(AppendReply("c", "a", 2, False, 0, 1, 0, 0))
    return bench.drain()


def chunk(offset: int, data: bytes, total: int = 6, meta: SnapshotMeta = META, sender: str = "b") -> SnapshotChunk:
    return SnapshotChunk(sender, "a", 3, meta, offset, data, total, offset + len(data) == total)


# ---- compaction


def test_5_1_compaction_drops_the_log_up_to_the_snapshot_except_for_trailing_entries() -> None:
    bench = compacted()
    assert bench.raft.first_index == 9
    assert bench.raft.snapshot_meta(10) == SnapshotMeta(10, 1, members("a", "b", "c"), 1)
    assert bench.raft.last_index == 11


def test_5_1_compacting_entries_that_no_snapshot_covers_raises_invariant_error() -> None:
    bench = Bench(entries=log_of(1, 1), state=HardState(1, "", 3)).drain()
    with pytest.raises(InvariantError):
        bench.raft.compact(2)
    with pytest.raises(InvariantError):
        bench.raft.snapshot_meta(4)
    bench.raft.compact(0)


def test_5_1_a_restarted_server_applies_only_the_committed_entries_after_its_snapshot() -> None:
    entries = [entry(3, index) for index in range(6, 12)]
    bench = Bench(entries=entries, state=HardState(3, "", 10), snapshot=META).drain()
    assert [each.index for each in bench.committed] == [10]
    assert (bench.raft.last_index, bench.raft.configuration) == (11, members("a", "b", "c"))


# ---- the leader


def test_5_3_a_follower_that_needs_compacted_entries_is_sent_the_snapshot_from_offset_zero() -> None:
    bench = compacted()
    assert bench.chunk_requests == [ChunkRequest("c", 2, 10, 0)]
    assert bench.raft.progress()["c"].state is SendState.SNAPSHOT


def test_5_3_leader_sends_one_chunk_at_a_time_from_the_acknowledged_offset() -> None:
    bench = compacted()
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 100, False))
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 100, False))
    bench.drain()
    assert [request.offset for request in bench.chunk_requests] == [0, 100]


def test_lost_chunk_is_resent_from_the_last_acknowledged_offset() -> None:
    bench = compacted()
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 100, False))
    for _ in range(10):
        bench.tick().ack("b").ack("c", index=0)
    assert [request.offset for request in bench.chunk_requests] == [0, 100, 100]


def test_a_silent_follower_is_sent_no_chunk_until_it_answers_again() -> None:
    """A leader that kept its log for a follower that died during the transfer would fill its memory and disk."""
    bench = compacted()
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 100, False))
    for _ in range(50):
        bench.tick().ack("b")
    assert [request.offset for request in bench.chunk_requests] == [0, 100]
    bench.ack("c", index=0).tick().drain()
    assert [request.offset for request in bench.chunk_requests] == [0, 100, 100]


def test_heartbeats_continue_during_a_snapshot_transfer() -> None:
    bench = compacted().forget()
    bench.tick()
    (beat,) = [message for message in bench.take(AppendRequest) if message.to == "c"]
    assert (beat.prev_index, beat.entries) == (0, [])
    bench.raft.step(AppendReply("c", "a", 2, True, 0, 0, 0, beat.read_round))
    assert bench.raft.progress()["c"].acked_round == beat.read_round


def test_follower_that_lost_its_partial_snapshot_restarts_with_the_newest_snapshot() -> None:
    bench = compacted()
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 100, False))
    bench.drain().raft.snapshot_saved(bench.raft.snapshot_meta(11))
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 0, False))
    bench.drain()
    assert [(request.index, request.offset) for request in bench.chunk_requests] == [(10, 0), (10, 100), (11, 0)]


def test_a_transfer_switches_to_a_newer_snapshot_and_ignores_replies_about_the_older_one() -> None:
    bench = compacted()
    bench.raft.step(SnapshotReply("c", "a", 2, 11, 50, False))
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 400, False))
    bench.drain()
    assert bench.chunk_requests[1:] == [ChunkRequest("c", 2, 11, 50)]


def test_5_3_leader_resumes_appending_after_the_follower_installs_the_snapshot() -> None:
    bench = compacted().forget()
    bench.raft.step(SnapshotReply("c", "a", 2, 10, 0, True))
    (message,) = [message for message in bench.take(AppendRequest) if message.to == "c"]
    assert (message.prev_index, [each.index for each in message.entries]) == (10, [11])
    assert bench.raft.progress()["c"].match == 10


def test_reply_that_claims_an_impossible_snapshot_index_raises_peer_error() -> None:
    with pytest.raises(PeerError):
        compacted().raft.step(SnapshotReply("c", "a", 2, 99, 0, True))


def test_snapshot_transfer_stops_if_the_follower_can_catch_up_from_the_log() -> None:
    bench = compacted()
    bench.ack("c", index=9)
    assert bench.raft.progress()["c"].state is not SendState.SNAPSHOT


# ---- the follower


def test_5_3_chunks_are_taken_in_order_and_answered_after_the_sync() -> None:
    bench = Bench()
    bench.raft.step(chunk(0, b"abc"))
    ready = bench.raft.ready()
    assert ready is not None
    assert ready.snapshot_chunk == chunk(0, b"abc")
    assert ready.messages_after_sync == [SnapshotReply("a", "b", 3, 9, 3, False)]
    assert bench.raft.leader_id == "b"


def test_5_3_the_last_chunk_is_answered_when_the_snapshot_is_installed() -> None:
    bench = Bench(entries=log_of(1, 1), state=HardState(1, "", 2)).drain()
    bench.raft.step(chunk(0, b"abc"))
    bench.forget()
    bench.raft.step(chunk(3, b"def"))
    assert bench.take(SnapshotReply) == []
    assert bench.raft.snapshot_installed(META) is False
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "b", 3, 9, 0, True)]
    raft = bench.raft
    assert (raft.commit_index, raft.applied_index, raft.last_index, raft.last_term) == (9, 9, 9, 3)
    assert bench.append(3, (9, 3), entry(3, 10), commit=10).match == 10
    assert [each.index for each in bench.committed] == [1, 2, 10]


def test_5_3_a_log_that_continues_from_the_snapshot_is_kept() -> None:
    bench = Bench(entries=log_of(1, 1, 1, 1, 1, 1, 1, 3, 3, 3), state=HardState(3, "", 2)).drain()
    bench.raft.step(chunk(0, b"abcdef"))
    bench.drain()
    assert bench.raft.snapshot_installed(META) is True
    assert (bench.raft.last_index, bench.raft.applied_index) == (11, 9)


def test_a_configuration_in_the_kept_log_overrides_that_of_the_snapshot() -> None:
    grown = Entry(3, 10, CONFIG, encode_configuration(members("a", "b", "c", "d")))
    bench = Bench(entries=[*log_of(1, 1, 1, 1, 1, 1, 1, 3), grown], state=HardState(3, "", 2)).drain()
    bench.raft.step(chunk(0, b"abcdef"))
    assert bench.drain().raft.snapshot_installed(META) is True
    assert bench.raft.configuration == members("a", "b", "c", "d")
    assert bench.append(4, (9, 3), entry(4, 10), sender="c").success
    assert bench.raft.configuration == META.configuration


def test_nothing_is_applied_between_the_last_chunk_and_the_installation() -> None:
    bench = Bench(entries=log_of(*[1] * 5))
    bench.raft.step(chunk(0, b"abcdef"))
    bench.raft.step(AppendRequest("b", "a", 3, 6, 1, 6, [], 0))
    assert bench.drain().committed == []
    bench.raft.snapshot_failed(META)
    assert [each.index for each in bench.drain().committed] == [1, 2, 3, 4, 5, 6]


def test_out_of_order_chunk_is_answered_with_the_expected_offset() -> None:
    bench = Bench()
    bench.raft.step(chunk(3, b"de"))
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "b", 3, 9, 0, False)]
    bench.raft.step(chunk(0, b"abc"))
    bench.forget()
    bench.raft.step(chunk(0, b"abc"))
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "b", 3, 9, 3, False)]
    assert len(bench.chunks) == 1


def test_snapshot_transfer_restarts_at_offset_zero_for_a_new_snapshot_or_leader() -> None:
    newer = SnapshotMeta(12, 3, members("a", "b", "c"), 1)
    bench = Bench()
    bench.raft.step(chunk(0, b"abc"))
    bench.forget()
    bench.raft.step(chunk(0, b"xyz", meta=newer))
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "b", 3, 12, 3, False)]
    bench.raft.step(chunk(3, b"de"))
    assert bench.take(SnapshotReply) == []  # of the older one, late
    bench.raft.step(SnapshotChunk("c", "a", 4, newer, 3, b"de", 6, False))
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "c", 4, 12, 0, False)]


def test_a_damaged_snapshot_is_fetched_again() -> None:
    bench = Bench()
    bench.raft.step(chunk(0, b"abcdef"))
    bench.forget()
    bench.raft.step(chunk(0, b"abcdef"))
    assert bench.take(SnapshotReply) == []
    bench.raft.snapshot_failed(META)
    bench.tick(10)
    bench.raft.step(chunk(3, b"def"))
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "b", 3, 9, 0, False)]
    bench.raft.step(chunk(0, b"abcdef"))
    bench.drain()
    bench.raft.snapshot_installed(META)
    assert bench.raft.applied_index == 9


def test_a_follower_doubles_its_backoff_after_each_failed_snapshot_transfer_up_to_a_limit() -> None:
    """Without backoff, a follower that has no room for the snapshot would keep the network busy fetching it."""
    bench = Bench()
    taken = []
    for tick in range(2000):
        bench.raft.step(chunk(0, b"abcdef"))
        if bench.drain().chunks:
            taken.append(tick)
            bench.chunks.clear()
            bench.raft.snapshot_failed(META)
        bench.tick()
    assert [after - before for before, after in itertools.pairwise(taken)] == [10, 20, 40, 80, 160, 320, 640, 640]


def test_a_snapshot_that_the_log_already_covers_is_not_transferred() -> None:
    bench = Bench(entries=log_of(*[3] * 9), state=HardState(3, "", 10)).drain()
    bench.raft.step(chunk(0, b"abc"))
    assert bench.take(SnapshotReply) == [SnapshotReply("a", "b", 3, 9, 0, True)]
    assert bench.chunks == []


def test_chunk_is_dropped_if_the_previous_chunk_still_waits_in_ready() -> None:
    bench = Bench()
    bench.raft.step(chunk(0, b"abc"))
    bench.raft.step(chunk(3, b"def"))
    bench.drain()
    assert [each.offset for each in bench.chunks] == [0]


def test_chunk_inconsistent_with_the_snapshot_size_raises_peer_error() -> None:
    raft = Bench().raft
    for bad in (
        chunk(4, b"abc"),
        SnapshotChunk("b", "a", 3, META, 0, b"abc", 6, True),
        SnapshotChunk("b", "a", 3, META, 3, b"def", 6, False),
    ):
        with pytest.raises(PeerError):
            raft.step(bad)


def test_installing_a_snapshot_that_was_never_received_raises_invariant_error() -> None:
    with pytest.raises(InvariantError):
        Bench().raft.snapshot_installed(META)


def test_a_follower_adopts_the_configuration_of_an_installed_snapshot() -> None:
    meta = SnapshotMeta(9, 3, members("a", "d"), 7)
    bench = Bench()
    bench.raft.step(chunk(0, b"abcdef", meta=meta))
    bench.drain()
    bench.raft.snapshot_installed(meta)
    assert (bench.raft.configuration, bench.raft.configuration_index) == (members("a", "d"), 7)
    assert bench.raft.role is RaftRole.FOLLOWER
