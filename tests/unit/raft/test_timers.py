"""When timers expire: after a leader's message, at the edge of a timeout, and after a pause of the process."""

from pyconsul.raft.core import RaftRole
from pyconsul.raft.messages import AppendRequest, ReadIndexReply, ReadIndexRequest, ReadState
from tests.unit.raft.harness import Bench


def test_the_lease_expires_when_elapsed_and_paused_ticks_together_reach_its_length() -> None:
    bench = Bench().lead().tick(5).ack("b").tick(2)
    bench.raft.paused_for(bench.raft.config.lease_ticks - 3)
    assert bench.raft.has_lease()
    bench.raft.paused_for(1)
    assert not bench.raft.has_lease()


def test_process_pause_counts_toward_the_heartbeat_interval() -> None:
    bench = Bench(heartbeat_ticks=5).lead().tick(2)
    bench.raft.paused_for(2)
    assert bench.take(AppendRequest) == []
    assert len(bench.tick().take(AppendRequest)) == 2


def test_process_pause_of_the_leader_does_not_count_toward_check_quorum() -> None:
    bench = Bench().lead().tick(5).ack("b").tick(2)
    bench.raft.paused_for(100)
    assert bench.raft.silent_ticks() == 2
    assert bench.tick().raft.role is RaftRole.LEADER


def test_a_follower_campaigns_a_whole_election_timeout_after_the_last_heartbeat() -> None:
    bench = Bench()
    bench.append(2, (1, 1))
    assert bench.tick(bench.raft.election_timeout - 1).raft.role is RaftRole.FOLLOWER
    assert bench.tick().raft.role is RaftRole.PRECANDIDATE


def test_forwarded_reads_are_repeated_an_election_timeout_after_they_were_sent() -> None:
    bench = Bench()
    bench.tick(5).append(2, (1, 1))
    bench.raft.read_index(1)
    bench.raft.read_index(2, lease=True)
    sent = bench.take(ReadIndexRequest)
    assert len(sent) == 2 and bench.tick(9).take(ReadIndexRequest) == []
    bench.append(2, (1, 1))
    assert bench.tick().take(ReadIndexRequest) == sent and bench.reads == []


def test_non_lease_reads_wait_for_a_heartbeat_round_despite_a_valid_lease() -> None:
    bench = Bench().lead()
    bench.raft.read_index(1)
    bench.raft.step(ReadIndexRequest("b", "a", 2, 7))
    assert bench.raft.has_lease()
    bench.raft.answer_leased_reads()
    assert (bench.take(ReadIndexReply), bench.reads) == ([], [])
    bench.ack("c")
    assert (bench.take(ReadIndexReply), bench.reads) == ([ReadIndexReply("a", "b", 2, 7, 2)], [ReadState(1, 2)])


def test_unanswered_lease_read_shares_the_heartbeat_round_of_quorum_reads() -> None:
    bench = Bench().lead()
    bench.raft.read_index(1)
    bench.raft.read_index(2, lease=True)
    assert bench.ack("b").reads == [ReadState(1, 2), ReadState(2, 2)]


def test_a_new_leader_has_no_lease_until_a_round_is_confirmed() -> None:
    bench = Bench().lead(settle=False).ack("b", read_round=0)
    assert (bench.raft.commit_index, bench.raft.has_lease()) == (2, False)
    assert bench.ack("b").raft.has_lease()


def test_a_leader_without_replies_keeps_a_bounded_number_of_heartbeat_rounds() -> None:
    rounds = Bench(check_quorum=False).lead().tick(2000).raft.rounds
    assert len(rounds.begun) == rounds.LIMIT


def test_process_pause_of_a_follower_starts_no_election() -> None:
    bench = Bench()
    bench.raft.paused_for(100)
    assert bench.tick().raft.role is RaftRole.FOLLOWER


def test_an_unsent_read_is_still_forwarded_when_the_same_leader_begins_a_later_term() -> None:
    bench = Bench()
    bench.append(2, (1, 1))
    bench.raft.read_index(1)
    bench.raft.step(AppendRequest("b", "a", 3, 1, 1, 0, []))
    assert [(message.to, message.term) for message in bench.take(ReadIndexRequest)] == [("b", 3)]
    assert bench.reads == []
