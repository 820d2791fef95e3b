"""A leader with a full or stalled disk transfers leadership, but only if a healthy quorum can elect its successor."""

from __future__ import annotations

import errno
import logging

import pytest

from pyconsul.errors import OverloadedError
from pyconsul.raft.config import DemoteVoter
from pyconsul.raft.messages import AppendRequest, ReadIndexRequest, TimeoutNow
from pyconsul.server.config import ELECTION_TICKS
from pyconsul.server.health import RECOVERY_TICKS, STALLED_TICKS
from pyconsul.server.peer_health import CALL_SECONDS_MAX
from pyconsul.server.replication import sick_leader
from pyconsul.server.replication.sick_leader import FULL_FOLLOWER, FULL_LEADER, RETRY
from tests.unit.server.replication.health_kit import Disks
from tests.unit.server.replication.kit import SEGMENT_BYTES, TICK, Replica, ReplicaSet, logged, types


def report_full(*servers: Replica, full: bool = True) -> None:
    for server in servers:
        server.call(server.on_full, full)


def successors(cluster: ReplicaSet) -> list[str]:
    return [message.to for message in cluster.sent if type(message) is TimeoutNow]


def test_a_leader_that_cannot_append_transfers_leadership_and_catches_up_when_it_has_space(cluster: ReplicaSet) -> None:
    leader, successor, _ = cluster.start()
    Disks(cluster)
    leader.fail_disk()
    leader.write(b"k")
    assert successors(cluster) == [successor.id], "without waiting for a tick"
    assert successor.raft.is_leader and successor.write(b"later") == [True]
    leader.mend_disk()
    cluster.until(lambda: leader.value(b"later") and not leader.raft.disk_full)


def test_the_successor_is_the_voter_with_the_longest_log_among_those_with_space(cluster: ReplicaSet) -> None:
    leader, full, short, _, long = cluster.start("abcde")
    Disks(cluster)
    cluster.hold(lambda message: type(message) is AppendRequest and message.to in (short.id, "d"))
    assert leader.write(b"k") == [True]
    report_full(full, leader)
    assert successors(cluster) == [long.id]


@pytest.mark.parametrize(
    ("ids", "also_full", "transfers"), [("a", 0, 0), ("ab", 0, 0), ("abc", 1, 0), ("abcd", 0, 1), ("abcd", 1, 0)]
)
def test_leadership_is_transferred_only_if_the_voters_with_space_are_a_quorum(
    cluster: ReplicaSet, ids: str, also_full: int, transfers: int
) -> None:
    leader, *followers = cluster.start(ids)
    Disks(cluster)
    report_full(*followers[:also_full], leader)
    assert (len(successors(cluster)), leader.raft.lease_is_valid) == (transfers, not transfers)


def test_a_non_voter_with_space_does_not_count_for_the_quorum(cluster: ReplicaSet) -> None:
    leader, full, _, non_voter = cluster.start("abcd")
    leader.call(leader.core.propose_configuration, DemoteVoter(non_voter.id))
    cluster.tick()
    Disks(cluster)
    report_full(full, leader)
    assert successors(cluster) == []


def test_a_voter_that_does_not_respond_in_time_counts_as_full(cluster: ReplicaSet) -> None:
    leader, slow, _ = cluster.start()
    Disks(cluster).delays[slow.id] = 2 * CALL_SECONDS_MAX
    report_full(leader)
    cluster.wait(3 * CALL_SECONDS_MAX)
    assert successors(cluster) == [] and types(leader.write(b"k")) == [OverloadedError]


def test_the_leader_asks_again_until_a_quorum_has_space(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    Disks(cluster)
    report_full(follower, leader)
    report_full(follower, full=False)
    cluster.wait(RETRY.first_seconds - 0.25)
    assert successors(cluster) == []
    cluster.wait(0.25)
    assert successors(cluster) == [follower.id]


def test_a_disk_that_fills_repeatedly_causes_one_round_of_queries_per_interval(cluster: ReplicaSet) -> None:
    leader, follower = cluster.start("ab")
    disks = Disks(cluster)
    for full in (True, False, True, False):
        report_full(leader, full=full)
    cluster.wait(2 * RETRY.first_seconds)
    assert disks.asked == [follower.id] and leader.write(b"k") == [True]
    report_full(leader)
    assert disks.asked == [follower.id] * 2


def test_a_follower_with_a_full_disk_asks_nobody_until_it_is_elected(cluster: ReplicaSet) -> None:
    leader, follower, other = cluster.start()
    disks = Disks(cluster)
    report_full(follower)
    assert disks.asked == []
    leader.call(leader.core.transfer_leadership, follower.id)
    cluster.wait(RETRY.first_seconds)
    assert disks.asked == [leader.id, other.id] and leader.raft.is_leader


def test_a_transfer_in_progress_is_not_replaced(cluster: ReplicaSet) -> None:
    leader, _, chosen = cluster.start()
    disks = Disks(cluster)
    cluster.isolate(chosen)
    leader.call(leader.core.transfer_leadership, chosen.id)
    report_full(leader)
    assert disks.asked == [] and leader.core.transfer.to == chosen.id


def test_a_leader_that_has_space_again_before_the_responses_arrive_stays(cluster: ReplicaSet) -> None:
    leader, slow, _ = cluster.start()
    Disks(cluster).delays[slow.id] = 0.5
    report_full(leader)
    report_full(leader, full=False)
    cluster.wait(RETRY.first_seconds)
    assert successors(cluster) == [] and leader.raft.is_leader


def test_a_successor_that_has_lost_its_vote_meanwhile_is_passed_over(cluster: ReplicaSet) -> None:
    leader, demoted, successor, _ = cluster.start("abcd")
    Disks(cluster).delays[demoted.id] = 0.5
    report_full(leader)
    leader.call(leader.core.propose_configuration, DemoteVoter(demoted.id))
    cluster.wait(1.0)
    assert successors(cluster) == [successor.id]


def test_a_full_disk_is_logged_as_an_error_with_its_effect_on_the_role(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    leader, follower = cluster.start("ab")
    Disks(cluster)
    report_full(follower, leader)
    report_full(leader, full=False)
    assert [record.message for record in caplog.records if record.levelno == logging.ERROR] == [
        FULL_FOLLOWER,
        FULL_LEADER,
    ]
    assert [each["below"] for each in logged(caplog, "no space left")] == [follower.path.parent, leader.path.parent]
    assert len(logged(caplog, "space on the device again")) == 1


def test_a_leader_that_cannot_open_its_next_segment_transfers_leadership_and_logs_the_cause(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    leader, successor, _ = cluster.start()
    Disks(cluster)
    leader.fail_disk(errno.EMFILE, "create")
    for _ in range(2):
        leader.write(b"k", value=bytes(SEGMENT_BYTES))
    assert successor.raft.is_leader
    [line] = logged(caplog, "no space left")
    assert line["error"].endswith("raise the limit of open files")


def test_servers_of_an_older_release_are_asked_for_their_disk_space(cluster: ReplicaSet) -> None:
    leader, full, successor, _, _ = cluster.start("abcde")
    Disks(cluster, older="bcde")
    report_full(full, leader)
    assert successors(cluster) == [successor.id]


def test_a_server_that_is_out_of_service_does_not_get_the_leadership(cluster: ReplicaSet) -> None:
    leader, quarantined, successor, _, _ = cluster.start("abcde")
    Disks(cluster)
    quarantined.call(quarantined.raft.take_out_of_service, "it differs")
    cluster.tick()
    report_full(leader)
    assert successors(cluster) == [successor.id]


def stall(cluster: ReplicaSet, leader: Replica, *others: Replica) -> list[object]:
    """Holds their disks until they count as stalled. Returns the outcome of the write that waits for them."""
    for server in (leader, *others):
        server.disk.hold()
    outcome = leader.write(b"k")
    cluster.tick(STALLED_TICKS + 1)
    return outcome


def test_a_leader_with_a_hung_disk_transfers_leadership_and_says_why(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    leader, successor, _ = cluster.start()
    Disks(cluster)
    assert stall(cluster, leader) == [True]
    assert successor.raft.is_leader and successor.write(b"later") == [True]
    assert leader.core.leader_id == successor.id, "it can forward requests without its disk"
    [line] = logged(caplog, "transferring leadership")
    assert line["id"] == successor.id and "stalled" in line["reason"]


def test_writes_in_flight_are_committed_before_the_successor_takes_over(cluster: ReplicaSet) -> None:
    leader, successor, slower = cluster.start()
    Disks(cluster)
    leader.disk.hold()
    leader.write(b"k")
    cluster.tick(STALLED_TICKS - 1)
    slower.disk.hold()
    outcome = leader.write(b"in flight")
    cluster.until(lambda: leader.core.transferring or successors(cluster))
    slower.disk.release()
    assert outcome == [True] and successor.raft.is_leader


def test_a_write_that_cannot_be_committed_does_not_prevent_a_transfer(cluster: ReplicaSet) -> None:
    leader, successor, hung = cluster.start()
    leader.disk.hold()
    hung.disk.hold()
    leader.write(b"k")
    leader.call(leader.core.transfer_leadership, successor.id)
    cluster.tick(ELECTION_TICKS // 2 - 1)
    assert successors(cluster) == []
    cluster.tick()
    assert successors(cluster) == [successor.id]


@pytest.mark.parametrize("also_stalled", [1, 2])
def test_leadership_stays_if_the_disks_of_a_quorum_stall(cluster: ReplicaSet, also_stalled: int) -> None:
    leader, *followers = cluster.start()
    Disks(cluster)
    stall(cluster, leader, *followers[:also_stalled])
    cluster.wait(2 * RETRY.first_seconds)
    assert successors(cluster) == [] and leader.raft.lease_is_valid


def test_disks_that_stall_a_moment_later_than_that_of_the_leader_do_not_count_as_healthy(cluster: ReplicaSet) -> None:
    leader, *followers = cluster.start()
    disks = Disks(cluster)
    for server in (leader, *followers):
        server.disk.hold()
    cluster.hold(lambda message: type(message) is AppendRequest)
    leader.write(b"k")
    cluster.tick(4)
    cluster.release()
    cluster.tick(STALLED_TICKS - 3)
    assert disks.asked and list(disks.peers[leader.id].problems()) == [leader.id]
    assert successors(cluster) == []


def test_a_server_whose_disk_stalls_in_each_of_its_terms_waits_longer_each_time(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = (STALLED_TICKS + RECOVERY_TICKS) * TICK + 2
    monkeypatch.setattr(sick_leader, "BACKOFF", sick_leader.BACKOFF._replace(first_seconds=first))
    slow, other, _ = cluster.start()
    Disks(cluster)
    times = []
    for _ in range(3):
        stall(cluster, slow)
        cluster.until(lambda: not slow.raft.is_leader or cluster.tick())
        times.append(cluster.runtime.now)
        slow.disk.release()
        cluster.tick(RECOVERY_TICKS + 1)
        other.call(other.core.transfer_leadership, slow.id)
        cluster.until(lambda: slow.raft.leads_and_caught_up)
    assert first <= times[1] - times[0] <= first + RETRY.first_seconds
    assert 2 * first <= times[2] - times[1] <= 2 * first + RETRY.first_seconds


def test_a_full_disk_does_not_wait_for_the_backoff_of_a_stalled_one(cluster: ReplicaSet) -> None:
    slow, other, _ = cluster.start()
    Disks(cluster)
    stall(cluster, slow)
    slow.disk.release()
    other.call(other.core.transfer_leadership, slow.id)
    cluster.until(lambda: slow.raft.leads_and_caught_up)
    report_full(slow)
    cluster.wait(RETRY.first_seconds)
    assert other.raft.is_leader


@pytest.mark.parametrize(
    ("followers_wait", "followers_starve", "transfers"), [(True, False, 1), (False, False, 0), (True, True, 0)]
)
def test_a_starved_leader_hands_over_only_to_followers_that_run_and_wait_for_it(
    cluster: ReplicaSet, followers_wait: bool, followers_starve: bool, transfers: int
) -> None:
    leader, *followers = cluster.start()
    for server in [leader, *followers] if followers_starve else [leader]:
        server.process.cpu = lambda: 0.0
    disks = Disks(cluster)
    cluster.hold(lambda message: followers_wait and type(message) is ReadIndexRequest)
    cluster.tick(3 * ELECTION_TICKS)
    disks.delays = {each.id: 1.5 * CALL_SECONDS_MAX for each in followers}
    for _ in range(14):
        cluster.block(7 * TICK)
        cluster.settle()
    assert leader.id in disks.peers[leader.id].problems() and len(successors(cluster)) == transfers
