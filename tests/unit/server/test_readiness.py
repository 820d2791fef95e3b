"""Why a server is not ready, in a cluster of three."""

import pytest

from pyconsul.server.health import readiness
from pyconsul.server.health.readiness import why_not_ready
from pyconsul.state.fsm.commands import KVSet
from tests.kit.cluster import Cluster, until_readiness

pytestmark = pytest.mark.virtual_time


async def test_each_cause_of_not_being_ready_is_reported(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    assert await why_not_ready(await cluster.start(0), "") == readiness.NO_LEADER
    for number in (1, 2):
        await cluster.start(number)
    await cluster.voters(3)
    for server in cluster.running:
        await until_readiness(server, "", node=server.config.node_name)
    leader = await cluster.leader()
    follower, other = (each for each in cluster.running if each is not leader)
    await until_readiness(follower, readiness.NO_NODE, node="unknown")

    with monkeypatch.context() as patch:
        patch.setattr(follower.raft, "disk_full", True)
        await until_readiness(follower, readiness.DISK_FULL)
        await until_readiness(other, "")
    with monkeypatch.context() as patch:
        patch.setattr(leader.raft, "disk_full", True)
        patch.setattr(leader._sick_leader, "_end_term", lambda *arguments: None)
        await until_readiness(follower, readiness.LEADER_DISK_FULL)
    with monkeypatch.context() as patch:
        patch.setattr(follower.snapshots, "installing", True)
        await until_readiness(follower, readiness.RESTORING)
    with monkeypatch.context() as patch:
        patch.setattr(follower.raft, "_apply", lambda: None)
        await leader.consensus.write(KVSet(b"a", b"", 0))
        await until_readiness(follower, f"{readiness.BEHIND} {readiness.APPLIES_SLOWLY}")
    await leader.consensus.write(KVSet(b"b", b"", 0))
    await until_readiness(follower, "")

    with monkeypatch.context() as patch:
        patch.setattr(follower.raft, "_receive", lambda payloads: None)
        assert await why_not_ready(follower, "") in (readiness.UNCONFIRMED, readiness.NO_LEADER)
        patch.setattr(other.raft, "_receive", lambda payloads: None)
        assert await why_not_ready(leader, "") in (readiness.NO_QUORUM, readiness.NO_LEADER)


async def test_a_server_with_a_stalled_disk_is_not_ready(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster.configure(bootstrap_expect=0, bootstrap=True)
    server = await cluster.start(0)
    await until_readiness(server, "", node="n0")
    monkeypatch.setattr(server.raft, "propose", lambda *arguments: pytest.fail("asking writes nothing"))
    await until_readiness(server, "")
    monkeypatch.undo()
    monkeypatch.setattr(readiness, "STALLED_SECONDS", 0.2)
    monkeypatch.setattr(server.raft.writer, "save", lambda batch: None)
    server.consensus.submit(KVSet(b"a", b"", 0), lambda result: None)
    await until_readiness(server, readiness.STALLED)
