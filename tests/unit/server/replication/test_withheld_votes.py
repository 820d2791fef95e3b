"""The warning of a server that has lost its disk, and whose vote an election lacks."""

from collections.abc import Callable

import pytest

from pyconsul.server.replication.withheld_votes import AFTER_TICKS, MESSAGE, REPEAT_SECONDS, WithheldVotes
from tests.unit.server.replication.kit import LOGGER, TICK, Replica, ReplicaSet, logged

Check = Callable[[float], int]
AFTER_SECONDS = AFTER_TICKS * TICK


@pytest.fixture
def empty(cluster: ReplicaSet) -> Replica:
    """The leader ``a`` is down, and this server ``c`` has lost its disk. It has refused its vote to ``b``."""
    leader, _, lost = cluster.start()
    leader.crash()
    lost.crash()
    empty = cluster.add(lost.id)
    empty.raft.peers.known_addresses.update(a="a:8300", b="b:8300")
    empty.start()
    cluster.until(lambda: empty.core.withheld_from)
    return empty


@pytest.fixture
def check(cluster: ReplicaSet, empty: Replica, caplog: pytest.LogCaptureFixture) -> Check:
    """Checks after so many seconds, and returns the number of warnings so far."""
    votes = WithheldVotes(empty.raft, empty.process, LOGGER)

    def check(seconds: float) -> int:
        cluster.block(seconds)
        votes.check()
        return len(logged(caplog, MESSAGE))

    return check


def test_a_withheld_vote_is_reported_when_an_election_should_be_over_and_then_at_intervals(
    check: Check, caplog: pytest.LogCaptureFixture
) -> None:
    assert [check(seconds) for seconds in (0, AFTER_SECONDS - 0.5, 0.5)] == [0, 0, 1]
    assert [check(seconds) for seconds in (0, REPEAT_SECONDS - 0.5, 0.5)] == [1, 1, 2]
    assert logged(caplog, MESSAGE) == [{"asked_by": "b"}] * 2


def test_an_empty_server_that_no_candidate_has_asked_does_not_warn(empty: Replica, check: Check) -> None:
    empty.core.withheld_from = ""
    assert [check(AFTER_SECONDS) for _ in range(3)] == [0, 0, 0]


def test_the_withheld_vote_warning_timer_resets_when_a_leader_is_known_and_restarts_at_the_next_refusal(
    empty: Replica, check: Check
) -> None:
    check(0)
    empty.core.leader_id = "b"
    assert check(AFTER_SECONDS) == 0
    empty.core.leader_id = ""
    assert [check(AFTER_SECONDS) for _ in range(2)] == [0, 0], "the earlier request is forgotten"
    empty.core.withheld_from = "a"
    assert [check(seconds) for seconds in (0, AFTER_SECONDS - 0.5, 0.5)] == [0, 0, 1]


def test_a_server_that_has_caught_up_does_not_warn_when_the_leader_is_lost_again(
    cluster: ReplicaSet, empty: Replica, check: Check
) -> None:
    check(0)
    others = [server for server in cluster.servers.values() if server is not empty]
    others[0].restart()
    cluster.until(lambda: not empty.core.is_incomplete)
    cluster.isolate(empty)
    cluster.until(lambda: not empty.core.leader_id)
    assert [check(AFTER_SECONDS) for _ in range(2)] == [0, 0]


def test_with_a_higher_raft_multiplier_a_withheld_vote_is_reported_later(check: Check, empty: Replica) -> None:
    """The warning advises peers.json, which is wrong while an ordinary election may still be under way."""
    empty.raft.tick_seconds *= 5
    assert [check(seconds) for seconds in (0, 5 * AFTER_SECONDS - 0.5, 0.5)] == [0, 0, 1]
