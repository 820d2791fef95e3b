"""The Snapshotter's part of a repair: a server's state is replaced by another server's snapshot, and its log stays."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from pyconsul.errors import DecodeError, DiskFullError, RetryError
from pyconsul.raft.messages import SnapshotChunk, SnapshotMeta
from pyconsul.server.replication import snapshot_sender, snapshotter
from tests.unit.server.replication.kit import TRAILING, Replica, ReplicaSet, raising


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_sender, "CHUNK_BYTES", 100)


@contextmanager
def paused(server: Replica) -> Iterator[None]:
    pause = server.snapshots.paused()
    server.run(pause.__aenter__())
    yield
    server.run(pause.__aexit__(None, None, None))


def diverged(cluster: ReplicaSet) -> tuple[Replica, Replica]:
    """The leader, and a follower that has the wrong value for ``k``."""
    leader, follower, _ = cluster.start()
    leader.write(b"k", value=b"right")
    follower.raft.machine.store.kv.set(follower.core.applied_index, b"k", b"wrong", 0)
    assert follower.value(b"k") == b"wrong"
    return leader, follower


def download(donor: Replica, server: Replica) -> SnapshotMeta:
    index, offset = donor.take_snapshot(), 0
    while True:
        meta, data, size = donor.run(donor.snapshots.sender.read_part(server.id, index, offset))
        assert 0 < len(data) <= snapshot_sender.CHUNK_BYTES
        server.run(server.snapshots.store_part(meta, offset, data))
        offset += len(data)
        if offset == size:
            return meta


# At the donor


def test_asking_for_a_snapshot_that_covers_an_index_triggers_one_once_that_index_is_applied(
    cluster: ReplicaSet,
) -> None:
    [server] = cluster.start("a")
    index = server.core.applied_index + 1
    assert server.snapshots.covering(index) == 0
    cluster.tick()
    assert server.snapshot_files() == []
    server.write(b"k")
    cluster.tick()
    assert [server.snapshots.covering(each) for each in (index - 1, index)] == [index, index]
    server.write(b"k")
    cluster.tick()
    assert server.snapshots.covering(index + 1) == 0


def test_reading_a_chunk_of_a_missing_snapshot_raises_retry_error(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    with pytest.raises(RetryError, match="no snapshot at index 7"):
        server.run(server.snapshots.sender.read_part("b", 7, 0))


def test_a_snapshot_that_is_being_downloaded_outlasts_newer_ones(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    index = server.take_snapshot()
    first = server.run(server.snapshots.sender.read_part("b", index, 0))
    for _ in range(3):
        server.write(b"k")
        server.take_snapshot()
    assert server.run(server.snapshots.sender.read_part("b", index, 0)) == first


# At the server that is repaired


def test_while_applying_is_paused_entries_are_stored_but_neither_applied_nor_snapshotted(
    cluster: ReplicaSet,
) -> None:
    leader, follower = cluster.start("ab")
    with paused(follower):
        assert leader.write(b"k") == [True]
        follower.take_snapshot()
        read = follower.read()
        assert (follower.value(b"k"), follower.snapshot_files(), read) == (None, [], [])
    assert (follower.value(b"k"), read) == (b"v", [True])
    cluster.tick()
    assert follower.snapshots.last_index == leader.core.last_index


def test_pausing_applying_waits_for_the_snapshot_in_progress(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    server.executor.hold()
    index = server.take_snapshot()

    async def last_index_in_pause() -> int:
        async with server.snapshots.paused():
            return server.snapshots.last_index

    task = server.spawn(last_index_in_pause())
    server.executor.release()
    assert task.result() == index


def test_pausing_applying_a_second_time_is_refused_and_does_not_end_the_first_pause(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    with paused(server):
        with pytest.raises(RetryError, match=r"^a snapshot from the leader is being installed$"), paused(server):
            pass
        assert server.write(b"k") == []


def test_pausing_applying_is_refused_once_the_last_chunk_of_the_leaders_snapshot_has_arrived(
    cluster: ReplicaSet,
) -> None:
    leader, _, follower = cluster.start()
    cluster.leave_behind(leader, follower)
    cluster.held.clear()
    cluster.hold(lambda message: type(message) is SnapshotChunk and message.done)
    cluster.until(lambda: cluster.held)
    with paused(follower):
        assert follower.core.incoming is not None
    follower.disk.hold()
    cluster.release()
    with pytest.raises(RetryError), paused(follower):
        pass
    follower.disk.release()
    assert follower.value(b"missed") == b"v"


def test_the_leaders_snapshot_is_not_accepted_until_applying_resumes(cluster: ReplicaSet) -> None:
    leader, _, follower = cluster.start()
    cluster.leave_behind(leader, follower)
    with paused(follower):
        cluster.heal()
        cluster.until(lambda: cluster.sent_by(leader, SnapshotChunk))
        assert follower.snapshot_files() == [] and follower.core.incoming is None
    cluster.until(lambda: follower.value(b"missed"))


def test_replace_state_keeps_the_vote_and_applies_only_the_entries_after_the_snapshot(cluster: ReplicaSet) -> None:
    leader, follower = diverged(cluster)
    seen = []
    follower.raft.machine.store.watches.key(b"k", lambda: seen.append(follower.value(b"k")))
    with paused(follower):
        leader.write(b"covered", b"too")
        meta = download(leader, follower)
        leader.write(b"later")
        follower.run(follower.snapshots.replace_state(meta))
        assert (seen, follower.core.applied_index, follower.value(b"later")) == ([b"right"], meta.index, None)
    assert [follower.value(key) for key in (b"k", b"covered", b"later")] == [b"right", b"v", b"v"]
    assert (follower.snapshots.last_index, follower.core.first_index) == (meta.index, meta.index - TRAILING + 1)
    follower.restart()
    assert (follower.value(b"k"), follower.core.vote) == (b"right", leader.id)
    assert follower.core.last_index == leader.core.last_index


def test_replace_state_skips_covered_entries_and_applies_the_next_entry_in_the_same_batch(
    cluster: ReplicaSet,
) -> None:
    leader, follower = diverged(cluster)
    batches = []
    follower.listener.entries_applied = lambda: batches.append(follower.value(b"later"))
    with paused(follower):
        leader.write(b"covered", b"too")
        meta = download(leader, follower)
        leader.write(b"later")
        follower.run(follower.snapshots.replace_state(meta))
    assert batches == [b"v"]


def test_replace_state_removes_an_own_snapshot_at_the_same_index(cluster: ReplicaSet) -> None:
    leader, follower = diverged(cluster)
    index = follower.take_snapshot()
    with paused(follower):
        meta = download(leader, follower)
        follower.run(follower.snapshots.replace_state(meta))
    assert (meta.index, follower.value(b"k"), len(follower.snapshot_files())) == (index, b"right", 1)
    follower.restart()
    assert follower.value(b"k") == b"right"


def test_replace_state_with_an_incomplete_snapshot_changes_nothing(cluster: ReplicaSet) -> None:
    leader, follower = diverged(cluster)
    with paused(follower):
        meta = download(leader, follower)
        follower.run(follower.snapshots.store_part(meta, 0, b"only a beginning"))
        with pytest.raises(DecodeError):
            follower.run(follower.snapshots.replace_state(meta))
    assert (follower.value(b"k"), follower.snapshot_files()) == (b"wrong", [])


@pytest.mark.parametrize("operation", ["write", "rename"])
def test_a_repair_on_a_full_disk_changes_nothing(cluster: ReplicaSet, operation: str) -> None:
    leader, follower = diverged(cluster)
    follower.fail_disk(operation=operation)
    with paused(follower), pytest.raises(DiskFullError):
        follower.run(follower.snapshots.replace_state(download(leader, follower)))
    assert (follower.value(b"k"), follower.snapshot_files()) == (b"wrong", [])


def test_an_error_after_the_snapshot_is_stored_stops_the_server_and_a_restart_completes_the_repair(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, follower = diverged(cluster)
    with paused(follower), monkeypatch.context() as patch:
        meta = download(leader, follower)
        patch.setattr(snapshotter, "restore_newest", raising(MemoryError()))
        with pytest.raises(MemoryError):
            follower.run(follower.snapshots.replace_state(meta))
    assert type(follower.failure()) is MemoryError
    follower.restart()
    assert follower.value(b"k") == b"right"
