"""A RaftLoop without work rests: it wakes less often, and neither its periodic work nor an election comes later."""

from itertools import pairwise

import pytest

from pyconsul.raft.messages import AppendRequest, PreVoteRequest
from pyconsul.server.config import HEARTBEAT_TICKS
from pyconsul.server.replication.raft_loop import PERIOD_SECONDS_MAX, PERIOD_SECONDS_MIN
from tests.unit.server.replication import kit
from tests.unit.server.replication.kit import TICK, Replica, ReplicaSet


def times_of(server: Replica, event: str) -> list[float]:
    """The returned list gets the time of each call of the listener's method ``event``."""
    times: list[float] = []
    setattr(server.listener, event, lambda *_: times.append(server.cluster.runtime.now))
    return times


def test_a_quiet_cluster_runs_all_its_ticks_in_one_batch_for_each_heartbeat(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    cluster.tick(4 * HEARTBEAT_TICKS)
    batches = times_of(leader, "ticked"), times_of(follower, "ticked")
    before, sent = follower.core.ticks, len(cluster.sent_by(leader, AppendRequest))
    cluster.tick(20 * HEARTBEAT_TICKS)
    assert len(cluster.sent_by(leader, AppendRequest)) - sent == 2 * 20
    assert [len(each) for each in batches] == [20, 20]
    assert follower.core.ticks - before == 20 * HEARTBEAT_TICKS


@pytest.mark.parametrize("ids", ["a", "abc"])
@pytest.mark.parametrize("tick_seconds", [TICK, 3 * TICK, 8 * TICK])
def test_periodic_work_keeps_its_pace_at_rest_whatever_the_length_of_a_tick(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, ids: str, tick_seconds: float
) -> None:
    monkeypatch.setattr(kit, "TICK", tick_seconds)
    rounds = [times_of(server, "periodic") for server in cluster.start(ids)]
    cluster.wait(5)
    for times in rounds:
        gaps = [later - earlier for earlier, later in pairwise(times)]
        assert len(times) >= 20 and PERIOD_SECONDS_MIN <= min(gaps) <= max(gaps) <= PERIOD_SECONDS_MAX


@pytest.mark.parametrize("ids", ["a", "abc"])
def test_a_write_ends_the_rest_so_that_the_next_tick_does_the_upkeep(cluster: ReplicaSet, ids: str) -> None:
    servers = cluster.start(ids)
    for quiet_ticks in (8.5, 9, 10, 11):
        cluster.tick(quiet_ticks)
        upkeeps = [times_of(server, "upkeep") for server in servers]
        servers[0].write(b"key")
        cluster.tick()
        assert all(upkeeps)


@pytest.mark.parametrize("quiet_ticks", [8, 9, 10, 11])
def test_a_resting_follower_campaigns_at_the_tick_of_its_election_timeout(
    cluster: ReplicaSet, quiet_ticks: int
) -> None:
    _, follower, _ = cluster.start()
    cluster.tick(quiet_ticks)
    cluster.hold(lambda message: True)
    last_contact, timeout = follower.raft.last_contact, follower.core.election_timeout
    cluster.until(lambda: cluster.sent_by(follower, PreVoteRequest))
    assert follower.process.monotonic() - last_contact == timeout * TICK


def test_a_leader_that_has_missed_a_tick_does_not_rest_until_the_next(cluster: ReplicaSet) -> None:
    """A batch would hide a part of each gap, by which the server finds out that it is starved."""
    leader, *_ = cluster.start()
    cluster.tick(8)
    missed: list[int] = []
    leader.listener.ticked = lambda ticks, more: missed.append(more)
    for _ in range(3):
        cluster.block(4 * TICK)
        cluster.settle()
    assert missed[1:] == [3, 3]
