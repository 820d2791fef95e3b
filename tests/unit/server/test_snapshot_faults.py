"""Disk faults while a snapshot is taken or installed: a full disk is retried, any other error is fatal."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

from pyconsul.errors import DiskFullError, LeadershipLostError, PyconsulError, StorageError
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm.commands import KVSet
from pyconsul.storage.snapshots import SnapshotStore
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time


FailOnce = Callable[[str, PyconsulError], list[PyconsulError]]
"""The next call of this method of SnapshotStore raises the error. Returns a list that holds the error until then."""


@pytest.fixture
def fail_once(monkeypatch: pytest.MonkeyPatch) -> FailOnce:
    def inject(name: str, error: PyconsulError) -> list[PyconsulError]:
        method, pending = getattr(SnapshotStore, name), [error]

        def faulty(*arguments: Any) -> Any:
            if pending:
                raise pending.pop()
            return method(*arguments)

        monkeypatch.setattr(SnapshotStore, name, faulty)
        return pending

    return inject


async def write_until(leader: ConsensusServer, done: Callable[[], object]) -> None:
    for number in range(10_000):
        if done():
            return
        await leader.consensus.write(KVSet(b"key", b"%d" % number))
    pytest.fail("not within 10,000 writes")


async def left_behind(cluster: Cluster) -> tuple[ConsensusServer, int]:
    """The leader, and the number of a stopped follower that needs its snapshot."""
    leader, away = await cluster.lose_a_follower()
    known = leader.raft.core.last_index
    await write_until(leader, lambda: leader.raft.core.first_index > known + 1)
    return leader, away


@pytest.mark.gate
async def test_a_snapshot_is_taken_after_the_disk_was_full(cluster: Cluster, fail_once: FailOnce) -> None:
    await cluster.lose_a_follower()
    pending = fail_once("create", DiskFullError("full"))
    await write_until(await cluster.leader(), lambda: all(server.snapshots.last_index for server in cluster.running))
    assert pending == []


@pytest.mark.parametrize("step", ["receive", "finish"])
async def test_a_snapshot_is_sent_again_after_the_disk_was_full(
    cluster: Cluster, fail_once: FailOnce, step: str
) -> None:
    leader, away = await left_behind(cluster)
    pending = fail_once(step, DiskFullError("full"))
    follower = await cluster.start(away)
    await until(lambda: follower.raft.core.applied_index == leader.raft.core.last_index, "the follower to catch up")
    assert pending == []
    assert follower.consensus.store.kv.get(b"key") == leader.consensus.store.kv.get(b"key")


async def test_a_broken_disk_is_fatal_while_a_snapshot_is_taken(cluster: Cluster, fail_once: FailOnce) -> None:
    leader, _ = await cluster.lose_a_follower()
    error = StorageError("broken")
    fail_once("create", error)
    with suppress(LeadershipLostError):  # the write that is pending at the failure
        await write_until(leader, lambda: cluster.fatal)
    assert cluster.fatal.pop() is error


async def test_a_broken_disk_is_fatal_while_a_snapshot_is_installed(cluster: Cluster, fail_once: FailOnce) -> None:
    _, away = await left_behind(cluster)
    error = StorageError("broken")
    fail_once("finish", error)
    follower = await cluster.start(away)
    await until(lambda: bool(cluster.fatal), "the failure")
    await cluster.stop(away)
    assert follower.consensus.store.kv.get(b"key") is None
    assert set(cluster.fatal) == {error}
    cluster.fatal.clear()
