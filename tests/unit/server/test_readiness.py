"""Why a server is not ready, in a cluster of three."""

from __future__ import annotations

import asyncio

import pytest

from pyconsul.server import readiness
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.readiness import why_not_ready
from pyconsul.state.fsm.commands import KVSet
from tests.kit.cluster import Cluster

pytestmark = pytest.mark.virtual_time


async def reports(server: ConsensusServer, *reasons: str, node: str = "") -> None:
    """Waits until the server gives one of these reasons for not being ready. "" stands for ready."""
    async with asyncio.timeout(60):
        while (found := await why_not_ready(server, node)) not in reasons:
            print(found)
            await asyncio.sleep(0.05)


async def test_reasons(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    assert await why_not_ready(await cluster.start(0), "") == readiness.NO_LEADER
    for number in (1, 2):
        await cluster.start(number)
    await cluster.voters(3)
    for server in cluster.running:
        await reports(server, "", node=server.config.node_name)
    leader = await cluster.leader()
    follower, other = (each for each in cluster.running if each is not leader)
    await reports(follower, readiness.NO_NODE, node="unknown")

    with monkeypatch.context() as patch:
        patch.setattr(follower.raft, "disk_full", True)
        await reports(follower, readiness.DISK_FULL)
        await reports(other, "")
    with monkeypatch.context() as patch:
        patch.setattr(leader.raft, "disk_full", True)
        patch.setattr(leader._sick_leader, "_transfer", lambda *arguments: None)
        await reports(follower, readiness.LEADER_DISK_FULL)
    with monkeypatch.context() as patch:
        patch.setattr(follower.snapshots, "installing", True)
        await reports(follower, readiness.RESTORING)
    with monkeypatch.context() as patch:
        patch.setattr(follower.raft, "_apply", lambda: None)
        await leader.consensus.write(KVSet(b"a", b"", 0))
        await reports(follower, f"{readiness.BEHIND} {readiness.APPLIES_SLOWLY}")
    await leader.consensus.write(KVSet(b"b", b"", 0))
    await reports(follower, "")

    with monkeypatch.context() as patch:
        patch.setattr(follower.raft, "receive", lambda payloads: None)
        assert await why_not_ready(follower, "") in (readiness.UNCONFIRMED, readiness.NO_LEADER)
        patch.setattr(other.raft, "receive", lambda payloads: None)
        assert await why_not_ready(leader, "") in (readiness.NO_QUORUM, readiness.NO_LEADER)


async def test_a_disk_that_never_finishes_a_write(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster.configure(bootstrap_expect=0, bootstrap=True)
    server = await cluster.start(0)
    await reports(server, "", node="n0")
    monkeypatch.setattr(server.raft, "propose", lambda *arguments: pytest.fail("asking writes nothing"))
    await reports(server, "")
    monkeypatch.undo()
    monkeypatch.setattr(readiness, "STALLED_SECONDS", 0.2)
    monkeypatch.setattr(server.raft.writer, "save", lambda batch: None)
    server.consensus.submit(KVSet(b"a", b"", 0), lambda result: None)
    await reports(server, readiness.STALLED)
