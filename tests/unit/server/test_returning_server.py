"""A server returns to a cluster that was recovered without it, and has an acknowledged write that the cluster lacks."""

import asyncio
import json
import shutil
from pathlib import Path

import pytest

from pyconsul.model.server_health import LEFT_OUT_COPIES
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.health.own_health import NO_ROOM_FOR_COPY
from pyconsul.state.fsm.commands import KVSet
from pyconsul.storage.files import Files, Space
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time


async def start_alone(cluster: Cluster, root: Path, number: int, server_id: str) -> ConsensusServer:
    peers = [{"id": server_id, "address": "127.0.0.1:8300"}]
    (root / f"n{number}" / "raft" / "peers.json").write_text(json.dumps(peers))
    await cluster.start(number)
    return await cluster.leader()


async def recover_without_a_write(cluster: Cluster, root: Path) -> tuple[ConsensusServer, int]:
    """Returns the recovered server, and the number of the stopped former leader, which has the key ``old``.

    The recovered server has compacted its log, so that it will send a snapshot.
    """
    leader = await cluster.start_voters()
    old = cluster.servers.index(leader)
    survivor, third = (number for number in range(3) if number != old)
    survivor_id = next(each.config.node_id for each in cluster.running if each is cluster.servers[survivor])
    await cluster.stop(survivor)
    await leader.consensus.write(KVSet(b"old", b""))
    for number in (old, third):
        await cluster.stop(number)
        cluster.fail(number)
    recovered = await start_alone(cluster, root, survivor, survivor_id)
    for _ in range(500):
        await recovered.consensus.write(KVSet(b"new", b""))
    await until(lambda: recovered.raft.core.first_index > 100, "a compacted log")
    return recovered, old


def has(server: ConsensusServer, key: bytes) -> bool:
    return server.consensus.store.kv.get(key) is not None


async def test_a_server_that_joins_the_recovered_cluster_keeps_its_write_in_a_copy(
    cluster: Cluster, tmp_path: Path
) -> None:
    recovered, old = await recover_without_a_write(cluster, tmp_path)
    returned = await cluster.start(old)
    await until(lambda: has(returned, b"new"), "the recovered cluster's state")
    assert not has(returned, b"old")
    raft = tmp_path / f"n{old}" / "raft"
    [copy] = (raft / "diverged").iterdir()
    assert str(copy) in returned.warnings.current()[LEFT_OUT_COPIES]
    copy.rename(tmp_path / "copy")
    await until(lambda: not returned.warnings.current(), "no more word of the copy")
    for server in (recovered, returned):
        await cluster.stop(cluster.servers.index(server))
    shutil.rmtree(raft)
    (tmp_path / "copy").rename(raft)
    alone = await start_alone(cluster, tmp_path, old, returned.config.node_id)
    assert has(alone, b"old") and not has(alone, b"new")


async def test_a_server_without_room_for_its_copy_waits_and_says_why_while_the_cluster_serves(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    recovered, old = await recover_without_a_write(cluster, tmp_path)
    raft, free = tmp_path / f"n{old}" / "raft", [100]
    monkeypatch.setattr(Files, "space", lambda self, path: Space(free[0] if path == raft else 1 << 40, 1 << 40))
    returned = await cluster.start(old)

    def reported() -> list[str]:
        state = recovered.duties.last_autopilot_state()
        return [each.reason for each in state.problems.get(returned.config.node_id, ())] if state else []

    await until(lambda: NO_ROOM_FOR_COPY in reported(), "the leader knows why the server waits")
    assert any("of free space for a copy" in str(getattr(each, "pairs", "")) for each in caplog.records)
    await asyncio.sleep(60)
    assert await recovered.consensus.write(KVSet(b"meanwhile", b""))
    assert list(recovered.raft.core.voters) == [recovered.config.node_id] and not (raft / "diverged").exists()
    free[0] = 1 << 40
    await until(lambda: has(returned, b"meanwhile"), "the server has joined")
    assert len(list(raft.glob("diverged/left-out-*"))) == 1
