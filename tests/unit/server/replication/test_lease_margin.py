"""The leader's lease ends well before a follower votes again, however late or early the timers of either fire.

docs/guarantees.md promises that this margin is enough for clocks whose speeds differ by 8 %. If a late timer stretched
the lease, or a tick from before a heartbeat counted as silence after it, a default read could return old data.
"""

import pytest

from pyconsul.raft.messages import AppendRequest, PreVoteReply, PreVoteRequest
from pyconsul.server.config import ELECTION_TICKS
from tests.unit.server.replication.kit import TICK, Replica, ReplicaSet

DRIFT = 1.08
REFUSAL_TICKS = ELECTION_TICKS - 1
STEP_TICKS = 1 / 32

late_timers = pytest.mark.parametrize("late_ticks", [-0.25, 0, 0.34375, 0.53125, 0.8125, 2.5])
times_since_a_write = pytest.mark.parametrize("quiet_ticks", [0, 3, 5, 8])


def cut_off_after_a_heartbeat(cluster: ReplicaSet, leader: Replica, quiet_ticks: int) -> float:
    """Writes, waits, and holds all messages after the next heartbeat. Returns the time of that heartbeat."""
    leader.write(b"key")
    cluster.tick(quiet_ticks)
    before = len(cluster.sent_by(leader, AppendRequest))
    while len(cluster.sent_by(leader, AppendRequest)) == before:
        cluster.tick(STEP_TICKS)
    cluster.hold(lambda message: True)
    return cluster.runtime.now


def answers_a_candidate(cluster: ReplicaSet, voter: Replica, candidate: Replica) -> bool:
    core = candidate.core
    voter.receive(PreVoteRequest(candidate.id, voter.id, core.term + 1, core.last_index, core.last_term))
    return bool(cluster.sent_by(voter, PreVoteReply)[1:])  # The first one is of the cluster's first election.


@late_timers
@times_since_a_write
def test_the_lease_ends_8_percent_before_a_follower_may_vote(
    cluster: ReplicaSet, late_ticks: float, quiet_ticks: int
) -> None:
    leader, *_ = cluster.start()
    leader.process.loop.late_seconds = late_ticks * TICK
    heartbeat = cut_off_after_a_heartbeat(cluster, leader, quiet_ticks)
    assert leader.raft.lease_is_valid
    cluster.tick(REFUSAL_TICKS / DRIFT)
    while cluster.runtime.now < heartbeat + ELECTION_TICKS * TICK:
        assert not leader.raft.lease_is_valid and leader.read(lease=True) != [True]
        cluster.tick(STEP_TICKS)


@late_timers
@times_since_a_write
@pytest.mark.parametrize("leader_pause_ticks", [0, 2.75])
def test_a_follower_refuses_to_vote_for_an_election_timeout_less_one_tick_after_a_heartbeat(
    cluster: ReplicaSet, late_ticks: float, quiet_ticks: int, leader_pause_ticks: float
) -> None:
    leader, follower, candidate = cluster.start()
    follower.process.loop.late_seconds = late_ticks * TICK
    leader.process.loop.late_seconds = leader_pause_ticks * TICK  # This moves the heartbeats between the ticks.
    heartbeat = cut_off_after_a_heartbeat(cluster, leader, quiet_ticks)
    follower.process.loop.late_seconds = min(0, late_ticks) * TICK
    while cluster.runtime.now < heartbeat + REFUSAL_TICKS * TICK:
        assert not answers_a_candidate(cluster, follower, candidate)
        cluster.tick(8 * STEP_TICKS)
    cluster.until(lambda: answers_a_candidate(cluster, follower, candidate))
