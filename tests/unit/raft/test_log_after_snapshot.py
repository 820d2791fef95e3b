"""A log that begins after a snapshot: appends that overlap it, and transfers at its edge."""

import pytest

from pyconsul.errors import InvariantError
from pyconsul.raft.config import encode_configuration
from pyconsul.raft.core import RaftRole
from pyconsul.raft.log import Log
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
    TimeoutNow,
)
from pyconsul.raft.progress import SendState
from tests.unit.raft.harness import Bench, entry, members


def meta(index: int, term: int = 2) -> SnapshotMeta:
    return SnapshotMeta(index, term, members("a", "b", "c"), 1)


def run(first: int, *terms: int) -> list[Entry]:
    """Entries of these terms from index ``first`` on, each with two bytes."""
    return [entry(term, index, b"xx") for index, term in enumerate(terms, first)]


def restored(*terms: int) -> Bench:
    """A server with a snapshot up to entry 5 of term 2, and entries of these terms after it."""
    return Bench(entries=run(6, *terms), snapshot=meta(5)).drain()


def chunk(index: int, offset: int, total: int = 2) -> SnapshotChunk:
    return SnapshotChunk("b", "a", 3, meta(index), offset, b"x", total, offset + 1 == total)


def sending_snapshot() -> Bench:
    """A leader of term 3 that began in tick 3 to send its snapshot to c, which lacks only the last entry in it."""
    bench = restored().lead(settle=False).ack("b").tick(3).forget()
    bench.raft.step(AppendReply("c", "a", 3, False, 0, 5, 0, 1))
    return bench.drain()


# ---- the log


@pytest.mark.parametrize("terms", [(1, 2, 2), (1, 2, 2, 3)])
def test_a_restart_keeps_the_stored_entries_that_a_snapshot_covers(terms: tuple[int, ...]) -> None:
    log = Log(run(3, *terms), meta(5), 0)
    assert [log.term(index) for index in range(2, log.last_index + 2)] == [None, *terms, None]


def test_bytes_added_counts_all_data_after_the_snapshot_even_if_it_was_overwritten() -> None:
    log = Log(run(3, 2, 2, 2, 2, 2), meta(5), 0)
    assert log.bytes_added == 4
    log.truncate(7)
    log.append([entry(3, 7, b"yyy")])
    assert log.bytes_added == 7


def test_the_term_of_a_compacted_entry_is_an_invariant_error() -> None:
    with pytest.raises(InvariantError):
        Log([], meta(5), 0).known_term(4)


@pytest.mark.parametrize(
    ("leaders", "position"), [((2, 2, 3, 3), 4), ((2, 2, 4, 4), 2), ((2, 2, 3, 4), 3), ((2, 2, 2), 2), ((4,), 0)]
)
def test_find_conflict_returns_the_first_conflicting_entry_in_a_log_after_a_snapshot(
    leaders: tuple[int, ...], position: int
) -> None:
    assert Log(run(6, 2, 2, 3, 3), meta(5), 0).find_conflict(run(6, *leaders)) == position


def test_the_last_index_of_a_term_may_be_the_snapshots_and_is_0_for_an_absent_term() -> None:
    log = Log(run(6, 3, 3, 5), meta(5), 0)
    assert [log.last_of_term(term) for term in range(1, 7)] == [0, 5, 7, 0, 8, 0]
    assert Log([], meta(5), 0).last_of_term(2) == 5


def test_a_batch_may_fill_its_limit_of_bytes_exactly() -> None:
    log = Log(run(6, 2, 2, 2), meta(5), 0)
    assert [len(log.batch(6, 9, limit)) for limit in (3, 4, 5, 6)] == [1, 2, 2, 3]


def test_a_second_snapshot_keeps_the_entries_that_continue_from_it() -> None:
    log = Log(run(6, 2, 2, 2), meta(5), 0)
    assert log.install(meta(7))
    assert (log.entries, log.last_index, log.snapshot) == (run(8, 2), 8, meta(7))


def test_a_sync_makes_earlier_batches_stable_too_but_no_overwritten_entry() -> None:
    log = Log([], meta(5), 0)
    for index in (6, 7):
        log.append(run(index, 2))
        log.take_unstored()
    assert (log.persisted(7, 2), log.stable) == (True, 7)
    log.append(run(8, 2))
    log.take_unstored()
    log.truncate(8)
    assert (log.persisted(8, 2), log.stable) == (False, 7)


def test_only_synced_entries_still_in_the_log_are_swapped_for_disk_backed_copies() -> None:
    log = Log(run(6, 2, 3), meta(5), 0)
    log.append(run(8, 3))
    log.stored([entry(term, index, b"disk") for term, index in ((2, 5), (2, 6), (2, 7), (3, 8))])
    assert [each.data for each in log.entries] == [b"disk", b"xx", b"xx"]


# ---- the follower


def test_an_append_that_overlaps_the_snapshot_adds_only_the_entries_after_it() -> None:
    bench = restored()
    reply = bench.append(3, (3, 2), *run(4, 2, 2, 3, 3), commit=6)
    assert (reply.success, reply.match) == (True, 7)
    assert (bench.entries, bench.committed) == (run(6, 3, 3), run(6, 3))


@pytest.mark.parametrize(("term", "commit", "match"), [(3, 5, 5), (2, 0, 5), (3, 4, 3)])
def test_append_below_the_snapshot_index_acknowledges_that_index_only_if_the_leader_has_it(
    term: int, commit: int, match: int
) -> None:
    bench = restored()
    reply = bench.append(term, (2, 2), *run(3, 2), commit=commit)
    assert (reply.success, reply.match, bench.entries) == (True, match, [])


def test_an_append_that_repeats_entries_stores_only_the_new_ones() -> None:
    bench = restored(2, 2)
    assert bench.append(3, (5, 2), *run(6, 2, 2, 3)).match == 8
    assert bench.entries == run(8, 3)


def test_restart_accepts_a_configuration_that_is_in_both_snapshot_and_log() -> None:
    configuration = members("a", "b")
    entries = [*run(4, 2), Entry(2, 5, CONFIG, encode_configuration(configuration))]
    raft = Bench(entries=entries, state=HardState(2), snapshot=SnapshotMeta(5, 2, configuration, 5)).raft
    assert (raft.configuration_index, raft.configuration) == (5, configuration)


def test_a_snapshot_up_to_the_commit_index_is_acknowledged_without_a_transfer() -> None:
    bench = restored()
    bench.raft.step(chunk(5, 0))
    assert (bench.take(SnapshotReply), bench.chunks) == ([SnapshotReply("a", "b", 3, 5, 0, True)], [])


def test_a_snapshot_of_the_same_index_and_another_size_starts_the_transfer_again() -> None:
    bench = restored()
    for total in (2, 3):
        bench.raft.step(chunk(9, 0, total))
        bench.drain()
    assert [each.total for each in bench.chunks] == [2, 3]


def test_the_failure_of_another_snapshot_does_not_disturb_a_transfer() -> None:
    bench = restored()
    bench.raft.snapshot_failed(meta(8))
    bench.raft.step(chunk(9, 0))
    bench.drain().raft.snapshot_failed(meta(8))
    bench.raft.step(chunk(9, 1))
    assert bench.drain().chunks == [chunk(9, 0), chunk(9, 1)]


def test_a_follower_installs_one_snapshot_after_another() -> None:
    bench = restored()
    for index in (9, 12):
        bench.raft.step(chunk(index, 0, 1))
        bench.drain().raft.snapshot_installed(meta(index))
    assert [reply.index for reply in bench.take(SnapshotReply) if reply.installed] == [9, 12]


def test_a_snapshot_installed_while_no_leader_is_known_is_acknowledged_to_nobody() -> None:
    bench = restored()
    bench.raft.step(chunk(9, 0, 1))
    bench.drain().raft.campaign()
    bench.raft.snapshot_installed(meta(9))
    assert bench.take(SnapshotReply) == []


def test_a_server_elected_while_it_installs_a_snapshot_applies_nothing_until_that_is_done() -> None:
    bench = restored(2, 2)
    bench.raft.step(chunk(7, 0, 1))
    bench.drain().lead()
    assert bench.committed == []
    assert bench.raft.snapshot_installed(meta(7))
    assert [each.index for each in bench.drain().committed] == [8]


def test_server_elected_during_a_snapshot_transfer_applies_its_own_log() -> None:
    bench = restored(2)
    bench.raft.step(chunk(9, 0))
    assert [each.index for each in bench.drain().lead().committed] == [6, 7]


# ---- the leader


def test_an_older_snapshot_that_is_saved_late_does_not_replace_the_newest() -> None:
    raft = Bench(entries=[], snapshot=meta(5), trailing_entries=0).raft
    assert raft.snapshot_saved(meta(3)) == 5


def test_a_follower_that_lacks_just_the_last_compacted_entry_gets_the_snapshot() -> None:
    assert sending_snapshot().chunk_requests == [ChunkRequest("c", 3, 5, 0)]


@pytest.mark.parametrize(("match", "prev_index"), [(4, 0), (5, 5)])
def test_a_heartbeat_uses_the_match_index_as_prev_index_only_if_its_term_is_still_known(
    match: int, prev_index: int
) -> None:
    bench = sending_snapshot().ack("c", index=match)
    bench.raft.unreachable("c")
    (beat,) = [message for message in bench.forget().tick().take(AppendRequest) if message.to == "c"]
    assert (beat.prev_index, beat.entries) == (prev_index, [])


def test_snapshot_transfer_ends_when_the_follower_acknowledges_the_last_compacted_entry() -> None:
    bench = sending_snapshot().forget().ack("c", index=5)
    assert [(message.prev_index, len(message.entries)) for message in bench.take(AppendRequest)] == [(5, 1)]


def test_a_chunk_is_sent_again_a_whole_timeout_after_it_was_requested() -> None:
    bench = sending_snapshot()
    for _ in range(9):
        bench.tick().ack("b").ack("c", index=0)
    assert len(bench.chunk_requests) == 1
    assert len(bench.tick().drain().chunk_requests) == 2


def test_a_late_report_of_an_installed_snapshot_changes_no_followers_state() -> None:
    bench = sending_snapshot()
    bench.raft.step(SnapshotReply("b", "a", 3, 5, 0, True))
    bench.raft.step(SnapshotReply("c", "a", 3, 4, 0, True))
    assert [peer.state for peer in bench.raft.progress().values()] == [SendState.REPLICATE, SendState.SNAPSHOT]


@pytest.mark.parametrize("offset", [0, 1])
def test_a_snapshot_transfer_continues_with_the_newer_snapshot_that_the_follower_names(offset: int) -> None:
    bench = sending_snapshot()
    bench.raft.snapshot_saved(bench.raft.snapshot_meta(6))
    bench.raft.step(SnapshotReply("c", "a", 3, 6, offset, False))
    assert bench.drain().chunk_requests[1:] == [ChunkRequest("c", 3, 6, offset)]


def test_the_target_of_a_leadership_transfer_takes_over_once_a_snapshot_completes_its_log() -> None:
    bench = sending_snapshot()
    bench.raft.transfer_leadership("c")
    assert bench.take(TimeoutNow) == []
    bench.raft.step(SnapshotReply("c", "a", 3, 6, 0, True))
    assert bench.take(TimeoutNow) == [TimeoutNow("a", "c", 3)]


def test_a_leadership_transfer_goes_on_when_the_leader_finishes_installing_a_snapshot() -> None:
    bench = restored(2, 2)
    bench.raft.step(chunk(7, 0, 1))
    bench.drain().lead().raft.transfer_leadership("c")
    bench.raft.snapshot_installed(meta(7))
    assert bench.raft.transferring


def test_a_candidate_whose_log_a_snapshot_replaces_becomes_a_follower_without_a_leader() -> None:
    bench = restored()
    bench.raft.step(chunk(9, 0, 1))
    bench.drain().raft.campaign()
    assert not bench.raft.snapshot_installed(meta(9))
    assert (bench.raft.role, bench.raft.leader_id) == (RaftRole.FOLLOWER, "")


def test_single_entry_recovery_snapshot_of_an_older_term_needs_confirmation_by_a_leader() -> None:
    assert Bench(entries=[], state=HardState(3), snapshot=meta(1)).raft.is_unconfirmed
