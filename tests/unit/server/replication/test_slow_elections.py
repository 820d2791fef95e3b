"""Elections on disks that are slower than the election timeout, and on links that delay or lose votes."""

import pytest

from pyconsul.raft.messages import PreVoteRequest, VoteReply
from pyconsul.raft.on_vote import CANDIDACY_TIMEOUTS
from pyconsul.server.config import ELECTION_TICKS
from tests.unit.server.replication.kit import TICK

pytestmark = pytest.mark.consensus


def leaders(servers):
    return [each for each in servers if each.raft.is_leader]


@pytest.mark.parametrize("sync_ticks", [(40, 40), (0, 40), (40, 0), (16, 16), (40, 40, 40, 40)])
def test_servers_with_slow_disks_elect_a_leader_in_one_term(cluster, sync_ticks):
    leader, *others = cluster.start("abcde"[: len(sync_ticks) + 1])
    term = leader.core.term
    for server, ticks in zip(others, sync_ticks, strict=True):
        server.disk.seconds = ticks * TICK
    leader.crash()
    cluster.tick(2 * ELECTION_TICKS + 3 * max(sync_ticks))
    assert [each.core.term for each in leaders(others)] == [term + 1]
    assert all(each.core.election_timeout < 2 * ELECTION_TICKS for each in others), "the next failover is fast"


def test_a_candidate_with_a_hung_disk_does_not_delay_the_others(cluster):
    leader, hung, other = cluster.start()
    hung.disk.hold()
    leader.call(leader.core.transfer_leadership, hung.id)
    cluster.until(lambda: not leader.raft.is_leader)
    cluster.tick(2 * ELECTION_TICKS)
    assert leaders([leader, other])


def test_pre_votes_that_cross_do_not_split_the_vote(cluster):
    leader, *others = cluster.start()
    leader.crash()
    cluster.hold(lambda message: True)
    cluster.until(lambda: all(cluster.sent_by(each, PreVoteRequest) for each in others))
    for _ in range(4):
        cluster.deliver()
    assert leaders(others)


def test_failed_elections_double_the_election_timeout_up_to_a_bound_until_there_is_a_leader(cluster):
    leader, *others = cluster.start()
    leader.crash()
    cluster.hold(lambda message: type(message) is VoteReply)
    for term, factor in enumerate((1, 2, 4, 4), leader.core.term + 1):
        cluster.until(lambda term=term: all(each.core.term == term for each in others))
        assert [each.core.election_timeout // (factor * ELECTION_TICKS) for each in others] == [1, 1]
    cluster.release()
    assert leaders(others) and all(each.core.election_timeout < 2 * ELECTION_TICKS for each in others)


def test_a_long_loss_of_quorum_does_not_slow_the_next_election(cluster):
    servers = cluster.start()
    cluster.hold(lambda message: True)
    cluster.tick(30 * ELECTION_TICKS)
    cluster.heal()
    cluster.tick(2 * ELECTION_TICKS)
    assert leaders(servers)


@pytest.mark.parametrize(("timeouts", "elected"), [(CANDIDACY_TIMEOUTS - 1, 1), (CANDIDACY_TIMEOUTS, 0)])
def test_a_late_vote_elects_the_candidate_only_within_a_bounded_number_of_election_timeouts(cluster, timeouts, elected):
    leader, *others = cluster.start()
    leader.crash()
    cluster.hold(lambda message: type(message) is VoteReply)
    cluster.until(lambda: cluster.held)
    cluster.hold(lambda message: True)
    cluster.tick(timeouts * ELECTION_TICKS)
    del cluster.held[1:]
    cluster.deliver()
    assert len(leaders(others)) == elected


def test_a_late_vote_does_not_elect_a_deposed_leader_again_in_its_term(cluster):
    leader, *_ = cluster.start()
    cluster.isolate(leader)
    cluster.until(lambda: not leader.raft.is_leader)
    leader.receive(*(VoteReply(each, leader.id, leader.core.term, True) for each in "bc"))
    assert not leader.raft.is_leader
