"""Raft metrics: writes are measured in batches, and by their commands."""

import pytest

from pyconsul.raft.role import LEADER, RaftRole
from pyconsul.server.config import ELECTION_TICKS
from pyconsul.server.replication.raft_metrics import CONTACT_TICKS, RaftMetrics
from pyconsul.state.fsm.commands import AclBootstrap, AclDelete, AclSet, FormatSet, KVSet, Register, TombstoneReap
from pyconsul.telemetry import names
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import ACL_APPLY, FSM_ACL
from tests.unit.server.replication.kit import TICK, ReplicaSet


class Measured:
    """RaftMetrics of a server in a role, with a clock that the test sets."""

    def __init__(self, role: RaftRole) -> None:
        self.now = 1.0
        self.metrics = Metrics()
        self.times = RaftMetrics(self.metrics, lambda: self.now)
        self.times.role_changed(role)

    def samples(self) -> dict[tuple[object, ...], tuple[int, float]]:
        """The count and the sum of each sample that has values, by its metric and labels."""
        samples = self.metrics.samples.items()
        return {(metric, *labels): each.totals for (metric, labels), each in samples if each.totals[0]}


def test_applied_acl_commands_are_recorded_in_the_acl_metrics() -> None:
    metrics, times = Metrics(), iter((1.0, 1.25, 1.5))
    measured = RaftMetrics(metrics, lambda: next(times))
    measured.role_changed(LEADER)
    measured.proposed(6, 6)
    measured.committed(6, 6)
    measured.applied(1.25, {AclSet: 3, AclDelete: 2, AclBootstrap: 1})
    assert metrics.sample(ACL_APPLY).totals == (6, 6 * 500.0), "half a second from the log to the answer"
    assert [metrics.sample(FSM_ACL, op).totals[0] for op in ("upsert", "delete", "bootstrap")] == [3, 2, 1]


def test_the_commit_time_metric_gets_one_sample_per_entry_once_the_whole_batch_is_committed() -> None:
    leader = Measured(LEADER)
    for leader.now, last_index in ((1.0, 2), (1.25, 4), (1.5, 6), (1.75, 8)):
        leader.times.proposed(last_index, 2)
    leader.now = 2.0
    leader.times.committed(1, 1)
    assert leader.samples() == {}
    leader.times.committed(2, 1)
    assert leader.samples() == {(names.RAFT_COMMIT_TIME,): (2, 2 * 1000)}
    leader.times.committed(7, 5)
    assert leader.samples() == {(names.RAFT_COMMIT_TIME,): (6, 2 * (1000 + 750 + 500))}
    assert (leader.metrics.count(names.RAFT_APPLY).total, leader.times.committed_together) == (8, 5)


@pytest.mark.parametrize(("role", "count"), [(LEADER, 1), (RaftRole.FOLLOWER, 0)])
def test_a_batch_that_is_committed_after_its_leader_has_stepped_down_is_not_measured(
    role: RaftRole, count: int
) -> None:
    server = Measured(LEADER)
    server.times.proposed(1, 1)
    server.times.role_changed(role)
    server.times.committed(1, 1)
    assert server.metrics.sample(names.RAFT_COMMIT_TIME).totals[0] == count


@pytest.mark.parametrize(("role", "entries"), [(LEADER, 0), (RaftRole.FOLLOWER, 3)])
def test_a_log_write_on_a_follower_or_without_entries_records_no_metric(role: RaftRole, entries: int) -> None:
    server = Measured(role)
    server.times.saved(0.5, entries)
    assert (server.samples(), server.times.written_together, server.times.committed_together) == ({}, 0, 0)


@pytest.mark.parametrize("role", [LEADER, RaftRole.FOLLOWER])
def test_the_commands_of_a_batch_share_its_apply_time_and_only_the_leader_measures_their_latency(
    role: RaftRole,
) -> None:
    server = Measured(role)
    for _ in range(2):
        kinds = {KVSet: 4, Register: 2, TombstoneReap: 1, FormatSet: 1}
        server.times.applied(0.5, kinds)
        server.times.applied(0.5, kinds)  # which is empty now
    latencies = {(names.KVS_APPLY,): (8, 8 * 500), (names.CATALOG_REGISTER,): (4, 4 * 500)}
    assert server.samples() == {
        (names.RAFT_FSM_APPLY,): (16, 1000),
        (names.FSM_KVS, "set"): (8, 500),
        (names.FSM_REGISTER,): (4, 250),
        (names.FSM_TOMBSTONE, "reap"): (2, 125),
        **(latencies if role is LEADER else {}),
    }


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ([RaftRole.FOLLOWER], [1, 0, 0, 0]),
        ([LEADER], [1, 1, 1, 0]),
        ([RaftRole.CANDIDATE], [1, 1, 0, 0]),
        ([RaftRole.PRECANDIDATE], [1, 1, 0, 1]),
        ([RaftRole.PRECANDIDATE, RaftRole.CANDIDATE, RaftRole.CANDIDATE, LEADER, RaftRole.FOLLOWER] * 2, [3, 2, 2, 2]),
    ],
)
def test_changes_of_the_role_are_counted_and_a_follower_that_campaigns_counts_a_timeout(
    roles: list[RaftRole], expected: list[int]
) -> None:
    server = Measured(RaftRole.FOLLOWER)
    for role in roles:
        server.times.role_changed(role)
    counters = (names.RAFT_FOLLOWER, names.RAFT_CANDIDATE, names.RAFT_LEADER, names.RAFT_TIMEOUT)
    assert [server.metrics.count(each).total for each in counters] == expected


def test_a_leader_measures_its_own_sync_and_the_commit_of_a_batch_separately(cluster: ReplicaSet) -> None:
    leader, follower = cluster.start("ab")
    leader.metrics.end_interval(0.0)
    leader.disk.hold()
    follower.disk.hold()
    leader.write(b"x", b"y", b"z")
    cluster.tick(1)
    leader.disk.release()
    cluster.tick(2)
    follower.disk.release()
    interval = leader.metrics.interval(0.0)
    samples = {metric: (summary.count, summary.sum) for metric, _, summary in interval.samples}
    assert samples[names.RAFT_DISPATCH] == (1, 1000 * TICK)
    assert samples[names.RAFT_COMMIT_TIME] == (3, 3 * 3000 * TICK)
    assert samples[names.KVS_APPLY] == (3, 3 * 3000 * TICK)
    assert interval.counts == [(names.RAFT_APPLY, (), 3)]
    assert (leader.raft.times.written_together, leader.raft.times.committed_together) == (3, 3)


def test_the_commit_time_of_a_batch_does_not_end_with_the_commit_of_the_entry_before_it(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    leader.disk.hold()
    leader.write(b"x")
    leader.write(b"y")
    leader.disk.step()
    assert leader.metrics.sample(names.RAFT_COMMIT_TIME).totals[0] == 1


def test_the_last_contact_is_zero_in_an_idle_cluster_and_grows_with_one_silent_follower(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start("abc")
    contact = leader.metrics.sample(names.RAFT_LAST_CONTACT)
    cluster.tick(3 * CONTACT_TICKS)
    assert contact.quantiles([1.0]) == [0]
    cluster.isolate(follower)
    cluster.tick(10 * CONTACT_TICKS)
    median, high = contact.quantiles([0.5, 0.9])
    assert median == 0 and high > 5 * CONTACT_TICKS * TICK * 1000
    assert follower.metrics.sample(names.RAFT_LAST_CONTACT).summary() is None


def test_a_leader_that_loses_its_quorum_counts_a_lease_timeout_and_each_failed_election(cluster: ReplicaSet) -> None:
    leader, _, _ = cluster.start("abc")
    leader.metrics.end_interval(0.0)
    cluster.isolate(leader)
    cluster.tick(10 * ELECTION_TICKS)
    counts = {metric: count for metric, _, count in leader.metrics.interval(0.0).counts}
    assert (counts[names.RAFT_LEASE_TIMEOUT], counts[names.RAFT_TIMEOUT]) == (1, 1)
    assert 4 <= counts[names.RAFT_CANDIDATE] <= 9


def test_a_leader_that_is_the_only_voter_records_no_last_contact_metric(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    cluster.tick(3)
    assert leader.metrics.sample(names.RAFT_LAST_CONTACT).summary() is None
