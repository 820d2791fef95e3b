"""Writes are measured together, by what they are."""

from __future__ import annotations

from pyconsul.raft.role import LEADER
from pyconsul.server.replication.raft_metrics import RaftMetrics
from pyconsul.state.fsm.commands import AclBootstrap, AclDelete, AclSet
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import ACL_APPLY, FSM_ACL


def test_changes_of_access_control_are_measured() -> None:
    metrics, times = Metrics(), iter((1.0, 1.25, 1.5))
    measured = RaftMetrics(metrics, lambda: next(times))
    measured.role_changed(LEADER)
    measured.proposed(6, 6)
    measured.committed(6, 6)
    measured.applied(1.25, {AclSet: 3, AclDelete: 2, AclBootstrap: 1})
    assert metrics.sample(ACL_APPLY).totals == (6, 6 * 500.0), "half a second from the log to the answer"
    assert [metrics.sample(FSM_ACL, op).totals[0] for op in ("upsert", "delete", "bootstrap")] == [3, 2, 1]
