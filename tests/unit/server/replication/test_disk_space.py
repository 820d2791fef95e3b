"""A server on a small disk: deleting data gives room back, and reclaiming space loses nothing."""

import errno
import itertools
import os
import re
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyconsul.errors import DiskFullError
from pyconsul.raft.config import RaftConfig
from pyconsul.raft.messages import ChunkRequest, SnapshotChunk
from pyconsul.server.replication import disk_space, snapshot_policy, snapshot_sender, startup
from pyconsul.server.replication.disk_space import Level
from pyconsul.server.replication.snapshot_policy import HOPELESS_RETRY_SECONDS, RETRY_SECONDS
from pyconsul.state.fsm.commands import KVDeleteTree
from pyconsul.storage import raft_storage
from tests.unit.server.replication.kit import TRAILING, Replica, ReplicaSet, logged, raising

VALUE_BYTES, KEYS = 2000, 25
STATE_BYTES = VALUE_BYTES * KEYS
LARGE_DISK_BYTES = 1 << 40


@pytest.fixture(autouse=True)
def small_sizes(monkeypatch: pytest.MonkeyPatch) -> None:
    """KiB in place of MiB."""
    for module, name in (
        (disk_space, "MIB"), (snapshot_policy, "LOG_BYTES"),
        (snapshot_policy, "SHRUNK_BYTES"), (snapshot_policy, "GARBAGE_BYTES"), (raft_storage, "SMALL_SEGMENT_BYTES"),
    ):  # fmt: skip
        monkeypatch.setattr(module, name, getattr(module, name) >> 10)


def restart_on(server: Replica, capacity: int | None) -> None:
    server.files.capacity = capacity
    server.restart()
    server.cluster.tick(3)


def alone_on(cluster: ReplicaSet, capacity: int | None) -> Replica:
    [server] = cluster.start("a", trailing_logs=1000)
    restart_on(server, capacity)
    return server


def used_bytes(server: Replica) -> int:
    return sum(len(file.now) for file in server.files._names.values())


def write_all_keys(server: Replica, byte: int = 0) -> list[Any]:
    outcomes = []
    for number in range(KEYS):
        outcome = server.write(b"data/%d" % number, value=bytes([byte]) * VALUE_BYTES)
        server.cluster.tick()
        server.cluster.until(outcome.__len__)
        outcomes += outcome
    return outcomes


def with_two_snapshots(cluster: ReplicaSet) -> Replica:
    server = alone_on(cluster, LARGE_DISK_BYTES)
    for byte in range(3):
        write_all_keys(server, byte)
    server.take_snapshot()
    assert len(server.snapshot_files()) == 2, "a disk with room keeps both"
    return server


def test_a_failed_snapshot_is_reported_and_retried_without_any_write(cluster: ReplicaSet) -> None:
    server = alone_on(cluster, None)
    server.fail_disk(operation="create")
    index = server.take_snapshot()
    server.mend_disk()
    cluster.wait(RETRY_SECONDS - 0.5)
    assert "No space left on device" in server.snapshots.error and server.snapshot_files() == []
    cluster.wait(1)
    assert (server.snapshots.last_index, server.snapshots.error) == (index, "")


def test_a_snapshot_that_cannot_fit_is_retried_rarely_and_soon_after_a_delete(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    server = with_two_snapshots(cluster)
    server.files.capacity = used_bytes(server)
    cluster.wait(3)
    server.files.capacity = used_bytes(server) + STATE_BYTES // 2
    cluster.wait(3)
    server.write(b"k")
    server.take_snapshot()
    cluster.wait(HOPELESS_RETRY_SECONDS + 1)
    assert len(logged(caplog, "failed to take snapshot")) == 2
    assert server.propose(KVDeleteTree(b"data/")) == [True]
    cluster.wait(RETRY_SECONDS)
    assert server.snapshots.error == "" and used_bytes(server) < STATE_BYTES / 4


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_large_delete_frees_its_disk_space_within_a_few_ticks(cluster: ReplicaSet, is_restarted: bool) -> None:
    server = with_two_snapshots(cluster)
    server.write(b"kept")
    server.propose(KVDeleteTree(b"data/"))
    if is_restarted:
        server.restart()
    cluster.tick(6)
    assert len(server.snapshot_files()) == 1 and used_bytes(server) < STATE_BYTES / 2
    server.restart()
    assert server.value(b"kept") == b"v"


@pytest.mark.parametrize("number", [errno.ENOENT, errno.EACCES, errno.ESTALE, errno.EIO])
@pytest.mark.parametrize("at_start", [False, True])
def test_a_failure_to_measure_free_space_is_logged_once_and_retried_and_blocks_no_writes(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, number: int, at_start: bool
) -> None:
    """It stopped every server whose data directory was removed, and with them the last copy of the data."""
    server = alone_on(cluster, STATE_BYTES // 2)
    with monkeypatch.context() as fault:
        server.files.capacity = None
        fault.setattr(type(server.files), "space", raising(OSError(number, os.strerror(number))))
        if at_start:
            server.restart()
        cluster.wait(10)
        assert os.strerror(number) in server.snapshots.space.error and server.snapshots.space.free_bytes is None
        assert write_all_keys(server) == [True] * KEYS, "more than the last figure had room for"
    server.files.capacity = LARGE_DISK_BYTES
    cluster.wait(3)
    assert not server.snapshots.space.error and server.snapshots.space.free_bytes
    assert len(logged(caplog, "cannot measure the free disk space")) == 1


def test_the_disk_space_levels_in_the_design_page_match_the_code() -> None:
    page = (Path(__file__).parents[4] / "docs/design/storage.md").read_text()
    rows = re.findall(r"^\| `([A-Z_]+)` \| ([\d.]+) (?:\*S\* \+ (\d+) MiB)?", page, re.MULTILINE)
    assert [(name, (float(factor), int(mib or 0))) for name, factor, mib in rows] == [(e.name, e.value) for e in Level]


def test_a_small_delete_causes_no_snapshot(cluster: ReplicaSet) -> None:
    server = with_two_snapshots(cluster)
    before = server.snapshot_files()
    server.propose(KVDeleteTree(b"data/1"))
    cluster.wait(3)
    assert server.snapshot_files() == before


@pytest.mark.parametrize("times", [2.5, 4])
def test_overwrites_never_fill_a_disk_that_has_room_for_two_snapshots(cluster: ReplicaSet, times: float) -> None:
    server = alone_on(cluster, int(times * STATE_BYTES))
    assert all(write_all_keys(server, byte) == [True] * KEYS for byte in range(6))


def test_a_server_with_a_tiny_state_keeps_accepting_overwrites_on_a_nearly_full_disk(cluster: ReplicaSet) -> None:
    server = alone_on(cluster, 20_000)
    for number in range(300):
        assert server.write(b"k", value=b"%100d" % number) == [True]
        cluster.tick()


def test_an_idle_server_that_is_low_on_disk_space_takes_no_snapshots(cluster: ReplicaSet) -> None:
    server = alone_on(cluster, int(2.5 * STATE_BYTES))
    write_all_keys(server)
    cluster.wait(3)
    operations = server.files.operations
    cluster.wait(10)
    assert server.files.operations == operations


def test_a_server_that_starts_on_a_disk_full_of_its_own_files_becomes_writable(cluster: ReplicaSet) -> None:
    server = with_two_snapshots(cluster)
    restart_on(server, used_bytes(server))
    cluster.wait(2)
    assert write_all_keys(server, 9) == [True] * KEYS


def test_writes_wait_while_space_is_reclaimed_for_a_snapshot_that_does_not_fit_yet(cluster: ReplicaSet) -> None:
    server = with_two_snapshots(cluster)
    server.executor.hold()
    server.files.capacity = used_bytes(server) + STATE_BYTES // 2
    cluster.until(lambda: server.executor.jobs)
    outcome = server.write(b"k")
    cluster.wait(1)
    assert outcome == []
    server.executor.release()
    cluster.until(lambda: outcome)
    assert outcome == [True] and not server.snapshots.space.is_below(Level.NO_SNAPSHOT)


def test_writes_wait_rather_than_use_the_disk_space_that_a_running_snapshot_needs(cluster: ReplicaSet) -> None:
    server = alone_on(cluster, 3 * STATE_BYTES)
    write_all_keys(server)
    server.executor.hold()
    index = server.take_snapshot()
    outcomes = [server.write(b"data/0", value=bytes([byte]) * VALUE_BYTES) for byte in range(4 * KEYS)]
    cluster.wait(1)
    assert outcomes[-1] == [] and not server.raft.disk_full
    server.executor.release()
    cluster.wait(3)
    assert server.snapshots.last_index > index and outcomes == [[True]] * 4 * KEYS


def test_a_running_snapshot_keeps_its_reserved_disk_space_when_a_delete_shrinks_the_state(cluster: ReplicaSet) -> None:
    """The room was kept for the state as it is, but the snapshot has the larger one from before."""
    server = alone_on(cluster, 3 * STATE_BYTES)
    write_all_keys(server)
    cluster.wait(3)
    server.write(b"k")
    server.executor.hold()
    index = server.take_snapshot()
    server.propose(KVDeleteTree(b"data/"))
    cluster.until(lambda: server.snapshots.space.snapshot_bytes < STATE_BYTES / 2)
    for byte in range(4 * KEYS):
        server.write(b"k", value=bytes([byte]) * VALUE_BYTES)
    server.executor.release()
    assert (server.snapshots.last_index, server.snapshots.error) == (index, "")


def test_a_failed_snapshot_is_retried_before_the_growing_log_fills_the_disk(cluster: ReplicaSet) -> None:
    """The log filled the disk for good in the pause before the retry."""
    server = alone_on(cluster, 3 * STATE_BYTES)
    write_all_keys(server)
    server.fail_disk(operation="create")
    server.take_snapshot()
    server.mend_disk()
    assert server.snapshots.error
    assert all(write_all_keys(server, byte) == [True] * KEYS for byte in range(4))


def test_a_snapshot_that_keeps_failing_on_a_critical_disk_is_not_retried_for_small_writes(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    server = with_two_snapshots(cluster)
    server.files.capacity = used_bytes(server)
    cluster.wait(3)
    server.files.capacity = used_bytes(server) + int(1.25 * STATE_BYTES)
    server.storage.snapshots.create = raising(DiskFullError("over the quota"))
    server.write(b"k")
    server.take_snapshot()
    cluster.wait(3)
    assert server.snapshots.space.is_below(Level.CRITICAL) and not server.snapshots.space.is_below(Level.NO_SNAPSHOT)
    for _ in range(5):
        assert server.write(b"k") == [True]
        cluster.tick()
    assert len(logged(caplog, "failed to take snapshot")) == 1


def test_old_snapshots_and_the_log_are_kept_if_the_newest_snapshot_is_unreadable(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    server = with_two_snapshots(cluster)
    _, size, path = server.storage.snapshots.newest()
    server.files.damage(path, size // 2, b"damage")
    before = server.snapshot_files(), server.storage.first_index
    server.files.capacity = used_bytes(server) + 1000
    cluster.wait(3)
    assert logged(caplog, "failed to read snapshot")
    assert (server.snapshot_files(), server.storage.first_index) == before
    restart_on(server, None)
    assert server.value(b"data/24") == b"\2" * VALUE_BYTES


def test_a_snapshot_that_is_being_sent_stays_until_the_next_one_needs_its_room(cluster: ReplicaSet) -> None:
    server = with_two_snapshots(cluster)
    server.call(server.snapshots.sender.send_chunk, ChunkRequest("b", server.core.term, server.snapshots.last_index, 0))
    server.write(b"k")
    server.take_snapshot()
    for free, snapshots in ((2 * STATE_BYTES, 2), (STATE_BYTES, 1)):
        server.files.capacity = used_bytes(server) + free
        cluster.wait(3)
        assert len(server.snapshot_files()) == snapshots


def test_a_follower_makes_room_for_the_leaders_snapshot(cluster: ReplicaSet) -> None:
    leader, _, follower = cluster.start()
    restart_on(follower, LARGE_DISK_BYTES)
    for byte in range(3):
        write_all_keys(leader, byte)
    cluster.leave_behind(leader, follower)
    follower.files.capacity = used_bytes(follower)
    cluster.heal()
    cluster.until(lambda: follower.value(b"missed"))
    cluster.wait(3)
    assert len(follower.snapshot_files()) == 1
    follower.restart()
    assert follower.value(b"missed") == b"v"


def test_the_file_of_an_abandoned_snapshot_transfer_is_removed_when_disk_space_is_low(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_sender, "CHUNK_BYTES", 100)
    leader, _, follower = cluster.start()
    restart_on(follower, 20_000)
    cluster.leave_behind(leader, follower)
    cluster.held.clear()
    cluster.hold(lambda message: type(message) is SnapshotChunk and message.offset > 0)
    cluster.until(follower.snapshot_files)
    follower.call(follower.core.snapshot_failed, follower.core.incoming.meta)
    cluster.isolate(follower)
    cluster.tick(2)
    assert follower.snapshot_files() == []


def assert_keeps_up(leader: Replica, follower: Replica) -> None:
    """With overwrites of several times its disk."""
    for byte in range(4):
        assert write_all_keys(leader, byte) == [True] * KEYS
    leader.cluster.wait(1)
    assert follower.core.applied_index == leader.core.applied_index and not follower.snapshots.error


def test_back_to_back_snapshots_fit_on_a_small_disk_while_an_older_snapshot_is_being_sent(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    """The one just written still counted as free space, so a third one was begun, and filled the disk."""
    leader, _, follower = cluster.start()
    restart_on(follower, int(2.5 * STATE_BYTES))
    write_all_keys(leader)
    cluster.wait(3)
    follower.take_snapshot()
    cluster.wait(3)
    follower.executor.hold()
    leader.write(b"k")
    cluster.tick(2)
    index = follower.take_snapshot()
    follower.call(
        follower.snapshots.sender.send_chunk, ChunkRequest("b", follower.core.term, follower.snapshots.last_index, 0)
    )
    leader.propose(KVDeleteTree(b"data/1"))
    cluster.tick(2)
    follower.executor.release()
    assert follower.snapshots.last_index == index
    follower.take_snapshot()
    cluster.until(lambda: follower.snapshots.last_index > index)
    assert not logged(caplog, "failed to take snapshot")


def test_a_follower_short_of_space_deletes_its_own_late_snapshot_and_keeps_the_leaders_newer_one(
    cluster: ReplicaSet,
) -> None:
    """The older one counted as the newest. So both stayed, no third one fitted, and the log filled the disk."""
    leader, _, follower = cluster.start()
    write_all_keys(leader)
    cluster.wait(1)
    restart_on(follower, LARGE_DISK_BYTES)
    cluster.until(lambda: follower.value(b"data/24"))
    follower.executor.hold()
    follower.take_snapshot()
    index = cluster.leave_behind(leader, follower)
    cluster.heal()
    cluster.until(lambda: follower.snapshots.installing)
    follower.executor.release()
    assert len(follower.snapshot_files()) == 2
    follower.files.capacity = used_bytes(follower) + STATE_BYTES // 2
    cluster.wait(3)
    assert (follower.snapshots.last_index, len(follower.snapshot_files())) == (index, 1)
    assert_keeps_up(leader, follower)


@pytest.mark.parametrize("has_collided", [False, True])
def test_a_partial_snapshot_frees_its_disk_space_when_the_next_leader_sends_its_log_instead(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, has_collided: bool
) -> None:
    """The core still waited for its next chunk, so its file stayed in the room for the follower's own snapshots."""
    monkeypatch.setattr(snapshot_sender, "CHUNK_BYTES", VALUE_BYTES)
    leader, successor, follower = cluster.start()
    restart_on(follower, int(2.7 * STATE_BYTES))
    write_all_keys(leader)
    cluster.wait(3)
    cluster.leave_behind(leader, follower)
    cluster.held.clear()
    cluster.hold(lambda message: type(message) is SnapshotChunk and message.offset > 0.9 * STATE_BYTES)
    cluster.until(lambda: cluster.held)
    leader.call(leader.core.transfer_leadership, successor.id)
    if has_collided:
        follower.take_snapshot()
        assert follower.snapshots.error
    cluster.until(lambda: successor.raft.leads_and_caught_up)
    assert_keeps_up(successor, follower)


@pytest.mark.parametrize("needs_snapshot", [False, True])
def test_a_follower_that_catches_up_right_after_a_restart_keeps_disk_space_for_its_next_snapshot(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, needs_snapshot: bool
) -> None:
    """After a start the log had no limit yet, and after the leader's snapshot still that for the former state."""
    monkeypatch.setattr(startup, "RaftConfig", partial(RaftConfig, max_entries_per_append=1, max_inflight=1))
    leader, _, follower = cluster.start(trailing_logs=TRAILING if needs_snapshot else 1000)
    restart_on(follower, int(2.7 * STATE_BYTES))
    if needs_snapshot:
        cluster.isolate(follower)
    write_all_keys(leader)
    leader.take_snapshot()
    cluster.wait(0 if needs_snapshot else 3)
    follower.crash()
    monkeypatch.setattr(snapshot_policy, "LOG_BYTES", LARGE_DISK_BYTES)
    for byte in range(2):
        write_all_keys(leader, byte)
    cluster.heal()
    cluster.tick(0.5)  # the leader's tick comes first
    follower.restart()
    cluster.until(lambda: follower.core.applied_index == leader.core.applied_index)
    assert_keeps_up(leader, follower)


@pytest.mark.parametrize("keeps", [(False,), pytest.param((True, False, True), marks=pytest.mark.slow)])
def test_no_acknowledged_write_is_lost_at_any_crash_point(cluster: ReplicaSet, keeps: tuple[bool, ...]) -> None:
    """Before each file operation, a copy of the disk loses all or a part of what was not synced."""
    server = with_two_snapshots(cluster)
    acknowledged: list[bytes] = []
    copies: list[tuple[Any, list[bytes]]] = []

    def copy(name: str, after: bool) -> None:
        if not after:
            copies.append((server.files.copy(), acknowledged.copy()))

    def write(key: bytes) -> None:
        assert server.write(key, value=b"x" * 600) == [True]
        acknowledged.append(key)
        cluster.tick(2)

    server.files.on_operation = copy
    server.files.capacity = used_bytes(server) + STATE_BYTES // 2
    cluster.wait(3)
    write(b"before")
    server.propose(KVDeleteTree(b"data/1"), KVDeleteTree(b"data/2"))
    for key in (b"a", b"b", b"c"):
        write(key)
    assert used_bytes(server) < STATE_BYTES and len(server.snapshot_files()) == 1
    for files, keys in copies:
        files.on_operation = lambda name, after: None
        files.crash(itertools.cycle(keeps).__next__)
        server.process.kill()
        server.files = files
        server.restart()
        cluster.until(lambda: server.raft.leads_and_caught_up)
        assert all(map(server.value, keys)) and server.value(b"data/9") == b"\2" * VALUE_BYTES
        cluster.tick(4)
        assert server.write(b"later") == [True]
