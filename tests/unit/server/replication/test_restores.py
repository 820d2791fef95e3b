"""A restore is many log entries, and a snapshot does not hold one that is pending."""

import logging
from typing import Any

import pytest

from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.commands import Command, RestoreEnd
from tests.unit.server.replication.kit import Replica, ReplicaSet, stop_with_peers
from tests.unit.state.fsm.pieces import piece

FIRST, SECOND, END, ABORT = piece("x", 0, b"a"), piece("x", 1, b"b"), RestoreEnd("x", 2, 90, 50), RestoreEnd("x")
OTHER = [piece("y", 0, b"c"), RestoreEnd("y", 1, 90, 50)]


def keys(server: Replica) -> list[bytes]:
    return server.raft.machine.store.kv.keys(b"")


def snapshot_as_released(server: Replica) -> None:
    """Up to 0.5.0, a snapshot could be taken inside a restore."""
    store = server.raft.machine.store
    pending, store.restoring = store.restoring, None
    assert server.take_snapshot() == server.snapshots.last_index
    store.restoring = pending


def reports(caplog: pytest.LogCaptureFixture) -> list[int]:
    return [each.levelno for each in caplog.records if "restore the backup again" in each.getMessage()]


def test_a_restore_that_begins_just_after_a_raft_snapshot_is_scheduled_survives_a_restart(cluster: ReplicaSet) -> None:
    """The snapshot was decided in the tick and frozen in a later task, so a restart skipped the first pieces."""
    [server] = cluster.start("a")
    server.write(b"old")
    server.snapshots.installing = True
    server.propose(FIRST)
    server.snapshots.installing = False
    wanted = server.core.applied_index
    server.snapshots.covering(wanted)

    def tick_with_entries_queued(raft: RaftLoop) -> None:
        raft.resume_applying()
        server.snapshots.tick(server.process.monotonic())

    server.call(tick_with_entries_queued, server.raft)
    assert server.propose(SECOND, END) == [True, True]
    server.restart()
    assert keys(server) == [b"a", b"b"] and server.snapshots.last_index == wanted


def test_peers_json_recovers_a_log_that_ends_inside_a_restore_with_the_state_before_it(cluster: ReplicaSet) -> None:
    server, *_ = cluster.start()
    server.write(b"old")
    server.propose(FIRST, SECOND)
    stop_with_peers(server, "a")
    server.restart()
    assert keys(server) == [b"old"] and server.write(b"later") == [True]


@pytest.mark.parametrize("is_recovered", [False, True])
@pytest.mark.parametrize(
    ("before", "after", "level"),
    [
        ([FIRST], [SECOND, END], logging.ERROR),
        ([FIRST], [RestoreEnd("y"), SECOND, END, END], logging.ERROR),
        ([FIRST, SECOND], [END], logging.WARNING),
    ],
    ids=["between pieces", "among stray ends", "after the last piece"],
)
def test_a_snapshot_that_an_old_release_took_mid_restore_loads_and_the_lost_restore_is_logged(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture, before: list[Command[Any]], after: list[Command[Any]],
    level: int, is_recovered: bool,
) -> None:  # fmt: skip
    [server] = cluster.start("a")
    server.write(b"old")
    server.propose(*before)
    snapshot_as_released(server)
    server.propose(*after)
    assert keys(server) == [b"a", b"b"] and reports(caplog) == []
    if is_recovered:
        stop_with_peers(server, "a")
    server.restart()
    assert keys(server) == [b"old"] and server.write(b"later") == [True]
    assert reports(caplog) == [level]


def test_a_follower_that_installs_an_old_releases_mid_restore_snapshot_logs_an_error(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    leader, _, follower = cluster.start()
    cluster.isolate(follower)
    leader.write(b"1", b"2", b"3")
    leader.propose(FIRST)
    snapshot_as_released(leader)
    leader.propose(SECOND, END)
    cluster.heal()
    cluster.until(lambda: follower.core.applied_index == leader.core.applied_index)
    assert reports(caplog) == [logging.ERROR]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([], [FIRST, SECOND, END, END]),
        ([], [FIRST, SECOND, ABORT, END]),
        ([], [SECOND, FIRST, SECOND, END]),
        ([], [FIRST, SECOND, *OTHER, END]),
        ([FIRST, ABORT], [SECOND, ABORT]),
        ([FIRST, *OTHER], [SECOND, ABORT]),
        ([FIRST], [SECOND, ABORT, END]),
        ([FIRST], [SECOND, *OTHER, END]),
    ],
    ids=[
        "complete", "given up", "overtaken", "superseded", "given up before", "superseded before",
        "cut and given up", "cut and superseded",
    ],
)  # fmt: skip
def test_a_snapshot_taken_mid_restore_logs_no_loss_if_the_replay_ends_in_the_same_state(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture, before: list[Command[Any]], after: list[Command[Any]]
) -> None:
    [server] = cluster.start("a")
    server.write(b"old")
    server.propose(*before)
    snapshot_as_released(server)
    server.propose(*after)
    expected = keys(server)
    server.restart()
    assert keys(server) == expected and reports(caplog) == []
