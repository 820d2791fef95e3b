"""RaftLoop: when a write is stored, acknowledged, applied and answered."""

from itertools import pairwise
from typing import Any
from unittest import mock

import pytest

from pyconsul.errors import ApplyError, LeadershipLostError, NotLeaderError, OverloadedError
from pyconsul.model.catalog import Node, Service
from pyconsul.raft.messages import NOOP, AppendReply, AppendRequest, Configuration, Entry, Server, SoftState, VoteReply
from pyconsul.raft.role import RaftRole
from pyconsul.server.config import ELECTION_TICKS
from pyconsul.server.replication import cascading_deletes, raft_loop
from pyconsul.server.replication.raft_loop import APPLY_SECONDS_MAX, FULL_DISK, FULL_DISK_UNKNOWN, STALLED
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.state.fsm.commands import Deregister, KVCas, KVLock, KVSet, Register, Txn, decode, encode
from tests.unit.server.replication.kit import TICK, Replica, ReplicaSet, address, logged, types


def test_writes_of_one_batch_are_replicated_together_and_each_gets_its_result(cluster: ReplicaSet) -> None:
    leader, *followers = cluster.start()
    cluster.sent.clear()
    outcomes = leader.propose(KVSet(b"k", b"1"), KVCas(b"k", b"2", 0, 0), KVLock(b"k", b"3", 0, "no session"))
    assert outcomes[:2] == [True, False] and type(outcomes[2]) is ApplyError
    assert [len(each.entries) for each in cluster.sent_by(leader, AppendRequest) if each.entries] == [3, 3]
    assert [server.value(b"k") for server in (leader, *followers)] == [b"1"] * 3


def test_a_write_is_pending_until_a_majority_has_synced_it(cluster: ReplicaSet) -> None:
    leader, b, c = cluster.start()
    b.disk.hold()
    c.disk.hold()
    outcomes = leader.write(b"k")
    assert outcomes == [] and leader.raft.is_writing and leader.value(b"k") is None
    b.disk.step()
    assert outcomes == [True] and not leader.raft.is_writing


def test_the_leader_counts_itself_towards_the_majority_only_after_its_own_sync(cluster: ReplicaSet) -> None:
    leader, _, c = cluster.start()
    cluster.isolate(c)
    leader.disk.hold()
    first, second = leader.write(b"1", b"2"), leader.write(b"3")
    assert first == []
    leader.disk.step()
    assert (first, second) == ([True, True], [])
    leader.disk.step()
    assert second == [True]


def test_an_acknowledged_write_survives_a_power_cut_of_all_servers(cluster: ReplicaSet) -> None:
    servers = cluster.start()
    assert servers[0].write(b"k") == [True]
    for server in servers:
        server.restart()
    cluster.until(lambda: all(server.value(b"k") for server in servers))


def test_the_acknowledgement_of_a_repeated_append_waits_for_the_save_in_flight(cluster: ReplicaSet) -> None:
    leader, follower, c = cluster.start()
    cluster.isolate(c)
    follower.disk.hold()
    outcomes = leader.write(b"k")
    append = [each for each in cluster.sent_by(leader, AppendRequest) if each.to == follower.id][-1]
    cluster.sent.clear()
    follower.receive(append)
    assert cluster.sent_by(follower, AppendReply) == [] and outcomes == []
    follower.disk.release()
    assert [reply.match for reply in cluster.sent_by(follower, AppendReply)][:2] == [append.entries[0].index] * 2


def test_the_acknowledgement_of_a_repeated_append_waits_for_the_last_of_several_saves(cluster: ReplicaSet) -> None:
    leader, follower = cluster.start("ab")
    follower.disk.hold()
    leader.write(b"first")
    leader.write(b"second")
    repeated = [each for each in cluster.sent_by(leader, AppendRequest) if each.entries][-1]
    cluster.isolate(follower)
    follower.disk.step()
    follower.receive(repeated)
    assert [reply.match for reply in cluster.held] == [leader.core.last_index - 1]
    follower.disk.release()
    assert [reply.match for reply in cluster.held[1:]] == [leader.core.last_index] * 2


def test_a_repeated_append_is_acknowledged_without_the_disk_if_no_save_is_in_flight(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    leader.write(b"k")
    append = [each for each in cluster.sent_by(leader, AppendRequest) if each.to == follower.id and each.entries][-1]
    follower.disk.hold()
    cluster.sent.clear()
    follower.receive(append)
    assert len(cluster.sent_by(follower, AppendReply)) == 1


def test_a_vote_is_sent_only_when_it_is_on_disk(cluster: ReplicaSet) -> None:
    leader, candidate, voter = cluster.start()
    voter.disk.hold()
    cluster.hold(lambda message: message.to == voter.id and type(message) is AppendRequest)
    cluster.sent.clear()
    leader.core.transfer_leadership(candidate.id)
    leader.call(leader.raft.wake)
    assert voter.core.vote == candidate.id and cluster.sent_by(voter, VoteReply) == []
    voter.disk.step()
    assert [reply.granted for reply in cluster.sent_by(voter, VoteReply)] == [True]
    voter.restart()
    assert (voter.core.term, voter.core.vote) == (candidate.core.term, candidate.id)


def test_a_large_entry_leaves_the_memory_and_is_read_from_disk_for_a_lagging_follower(cluster: ReplicaSet) -> None:
    leader, _, follower = cluster.start()
    cluster.isolate(follower)
    leader.write(b"k", value=b"x" * 5000)
    assert type(leader.core.log.entries[-1].data) is not bytes
    cluster.heal()
    cluster.until(lambda: follower.value(b"k") == b"x" * 5000)


def test_the_leader_applies_its_proposed_command_object_without_decoding_and_with_its_audit_header(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The header has the author for the history of keys. The command is not decoded again."""
    [leader] = cluster.start("a")
    command, applied = KVSet(b"k", b"v"), []
    data, apply = with_header(encode(command), b"", 7), leader.raft.machine.apply
    monkeypatch.setattr(leader.raft.machine, "apply", lambda *given: applied.append(given) or apply(*given))
    leader.call(leader.raft.propose, command, data, lambda outcome: None)
    assert applied == [(leader.core.last_index, command, data)] and applied[0][1] is command


def test_a_large_cascading_delete_is_split_and_its_caller_is_answered_once(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cascading_deletes, "ROWS_AT_ONCE", 2)
    leader, follower, _ = cluster.start(trailing_logs=100)
    leader.propose(*(Register(Node("", "n", "10.0.0.1", "dc1"), Service("n", f"s{n}", "web")) for n in range(3)))
    assert len(leader.propose(Deregister("n"))) == 1
    assert types([decode(entry.data) for entry in follower.core.log.entries[-3:]]) == [Txn, Txn, Deregister]
    assert not leader.raft.machine.store.catalog.services()


# Refused and failed writes


def test_a_follower_refuses_a_write(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    assert types(follower.write(b"1", b"2")) == [NotLeaderError] * 2
    leader.raft.check_leads()
    with pytest.raises(NotLeaderError):
        follower.raft.check_leads()


def test_a_write_during_a_leadership_transfer_fails_with_not_leader_error(cluster: ReplicaSet) -> None:
    leader, successor, _ = cluster.start()
    cluster.isolate(successor)
    leader.core.transfer_leadership(successor.id)
    assert types(leader.write(b"k")) == [NotLeaderError]


def test_writes_beyond_the_limit_of_pending_ones_are_refused(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    leader.raft.proposals_max = 3
    leader.disk.hold()
    pending, more = leader.write(b"1", b"2"), leader.write(b"3", b"4")
    assert [(type(error), str(error)) for error in more] == [(OverloadedError, "more than 3 writes are waiting")]
    leader.disk.release()
    assert pending + more[1:] == [True] * 3 and leader.value(b"4") is None


def test_a_draining_leader_refuses_new_writes_and_finishes_pending_ones(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    leader.disk.hold()
    pending = leader.write(b"1")
    leader.raft.drain()
    assert types(leader.write(b"2")) == [OverloadedError]
    leader.disk.release()
    assert pending == [True] and not leader.raft.is_writing
    assert types(leader.write(b"2")) == [OverloadedError]


def test_a_write_beyond_the_limit_of_uncommitted_bytes_is_refused_as_overload(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    leader.disk.hold()
    leader.write(b"1")
    leader.core.uncommitted.size = leader.core.config.max_uncommitted_bytes
    assert types(leader.write(b"2")) == [OverloadedError]


def test_a_pending_write_has_an_unknown_outcome_when_the_leader_steps_down(cluster: ReplicaSet) -> None:
    leader, *_ = cluster.start()
    changes: list[SoftState] = []
    leader.listener.role_changed = changes.append
    cluster.isolate(leader)
    outcomes = leader.write(b"k")
    cluster.until(lambda: outcomes)
    assert types(outcomes) == [LeadershipLostError] and changes == [SoftState(RaftRole.FOLLOWER, "")]


def test_a_write_whose_entry_a_new_leader_overwrites_never_succeeds(cluster: ReplicaSet) -> None:
    leader, successor, _ = cluster.start()
    cluster.isolate(leader)
    term, index = leader.core.term, leader.core.last_index
    outcomes = leader.write(b"k")
    noop = Entry(term + 1, index + 1, NOOP, b"")
    leader.receive(AppendRequest(successor.id, leader.id, term + 1, index, term, index + 1, [noop]))
    assert types(outcomes) == [LeadershipLostError]
    assert leader.core.applied_index == index + 1 and leader.value(b"k") is None


def test_stop_fails_the_pending_requests_and_ends_all_work(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    cluster.isolate(leader)
    leader.disk.hold()
    in_log, read, not_in_log = leader.write(b"1"), leader.read(), []

    def propose_and_stop() -> None:
        leader.raft.propose(KVSet(b"2", b""), b"", not_in_log.append)
        leader.raft.stop()

    leader.call(propose_and_stop)
    assert [(type(error), str(error)) for error in in_log] == [(LeadershipLostError, "raft is already shutdown")]
    assert (types(not_in_log), read) == ([NotLeaderError], [False])
    ticks = leader.core.ticks
    cluster.release()
    leader.disk.release()
    cluster.tick(3)
    assert follower.core.last_index == leader.core.last_index
    assert leader.value(b"1") is None and leader.core.ticks == ticks and not leader.raft.has_failed


def test_a_server_that_is_stopped_before_its_start_ignores_a_leader(cluster: ReplicaSet) -> None:
    server = cluster.add("b")
    server.call(server.raft.stop)
    server.receive(AppendRequest("a", "b", 2, 0, 0, 0, []))
    assert server.core.term == 0


def test_the_last_voter_that_resigns_fails_its_requests_and_never_campaigns_again(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    leader.disk.hold()
    outcomes, reads = leader.write(b"k"), []
    leader.call(lambda: (leader.raft.read_index(reads.append, False), leader.raft.resign()))
    assert (types(outcomes), reads) == ([LeadershipLostError], [False])
    leader.disk.release()
    cluster.tick(3 * ELECTION_TICKS)
    assert (leader.core.role, leader.core.leader_id) == (RaftRole.FOLLOWER, "")


# Writes that cannot be committed


def test_a_full_disk_refuses_new_writes_and_fails_pending_ones_after_a_second(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    leader.fail_disk()
    pending, refused = leader.write(b"pending"), leader.write(b"refused")
    assert [(type(error), str(error)) for error in refused] == [(OverloadedError, FULL_DISK)]
    cluster.wait(raft_loop.FULL_DISK_SECONDS - TICK)
    assert pending == []
    cluster.tick()
    assert [(type(error), str(error)) for error in pending] == [(LeadershipLostError, FULL_DISK_UNKNOWN)]
    leader.mend_disk()
    cluster.until(lambda: not leader.raft.disk_full)
    assert leader.write(b"later") == [True]
    assert (leader.value(b"pending"), leader.value(b"refused")) == (b"v", None)


def test_a_write_fails_when_nothing_was_committed_for_too_long(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(raft_loop, "STALLED_SECONDS", 2.0)
    [leader] = cluster.start("a")
    cluster.wait(3)  # idle time does not count
    leader.disk.hold()
    first, second = leader.write(b"1"), leader.write(b"2")
    cluster.wait(1.5)
    leader.disk.step()
    cluster.wait(2)  # the commit is noticed at the first of these ticks
    assert (first, second) == ([True], [])
    cluster.tick(2)
    assert [(type(error), str(error)) for error in second] == [(LeadershipLostError, STALLED)]


def test_a_write_before_the_first_tick_of_a_new_cluster_waits_for_its_commit(cluster: ReplicaSet) -> None:
    leader = cluster.add("a")
    leader.disk.hold()
    leader.core.bootstrap(Configuration((Server("a", address("a"), True),)))
    leader.start()
    outcomes = leader.write(b"k")
    cluster.tick(3)
    leader.disk.release()
    assert outcomes == [True]


def test_uncommitted_seconds_grows_while_no_pending_entry_commits_and_resets_at_a_commit(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    cluster.tick(3)
    assert leader.raft.uncommitted_seconds == 0
    leader.disk.hold()
    leader.write(b"1")
    leader.write(b"2")
    cluster.tick(3)
    assert leader.raft.uncommitted_seconds == 3 * TICK
    leader.disk.step()
    cluster.tick()
    assert leader.raft.uncommitted_seconds == 0


# Applying


def slow_down(server: Replica, seconds: float, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each entry takes this long to apply."""
    apply = server.raft.applier.apply
    monkeypatch.setattr(server.raft.applier, "apply", lambda *given: (server.cluster.block(seconds), apply(*given))[1])


def applied_per_iteration(server: Replica, last: int) -> list[int]:
    """Starts the server, and counts the entries that it applies in each iteration of its event loop."""
    seen = [server.core.applied_index]

    def observe() -> None:
        seen.append(server.core.applied_index)
        if seen[-1] < last and len(seen) < 100:
            server.process.loop.call_soon(observe)

    server.core.campaign()
    server.call(lambda: (server.raft.start(), observe()))
    return [after - before for before, after in pairwise(seen) if after > before]


def test_a_long_log_is_applied_in_slices_with_other_work_in_between(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    [server] = cluster.start("a")
    server.write(*(b"%d" % number for number in range(20)))
    server.write(b"records the commit index")
    server.crash()
    server.open()
    slow_down(server, 0.6 * APPLY_SECONDS_MAX, monkeypatch)
    assert applied_per_iteration(server, 24) == [2] * 12


def test_resume_applying_never_causes_a_second_slice_of_entries_in_one_event_loop_iteration(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    [server] = cluster.start("a")
    server.write(*(b"%d" % number for number in range(20)))
    server.write(b"records the commit index")
    server.crash()
    server.open()
    slow_down(server, 0.6 * APPLY_SECONDS_MAX, monkeypatch)
    server.listener.entries_applied = server.raft.resume_applying
    assert applied_per_iteration(server, 24) == [2] * 12


def test_writes_in_one_event_loop_iteration_schedule_a_single_callback(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    command, loop, outcomes = KVSet(b"k", b"v"), leader.process.loop, []

    def scheduled_by_three_writes() -> int:
        with mock.patch.object(loop, "call_soon", wraps=loop.call_soon) as call_soon:
            for _ in range(3):
                leader.raft.propose(command, encode(command), outcomes.append)
        return call_soon.call_count

    assert leader.call(scheduled_by_three_writes) == 1 and outcomes == [True] * 3


def test_the_progress_of_a_long_replay_is_logged_once_a_second(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(raft_loop, "PROGRESS_FROM", 3)
    [server] = cluster.start("a")
    first = server.core.last_index + 1
    slow_down(server, 0.5, monkeypatch)
    server.write(*(b"%d" % number for number in range(8)))
    assert logged(caplog, "applying the log") == [{"index": first + n, "of": first + 7} for n in (0, 2, 4)]


def test_on_noop_sees_the_state_exactly_at_each_noop_entry(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    seen: list[Any] = []
    follower.listener.noop_applied = lambda: seen.append((follower.raft.machine.applied_index, follower.value(b"k")))
    leader.core.propose([encode(KVSet(b"k", b"before"))])
    index = leader.core.propose_noop()
    leader.write(b"k", value=b"after")
    assert seen == [(index, b"before")] and follower.value(b"k") == b"after"


def test_on_applied_runs_before_the_writes_of_a_batch_are_answered(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    events: list[Any] = []
    leader.listener.entries_applied = lambda: events.append(leader.value(b"k"))
    leader.call(leader.raft.propose, KVSet(b"k", b"v"), encode(KVSet(b"k", b"v")), events.append)
    assert events == [b"v", True]
