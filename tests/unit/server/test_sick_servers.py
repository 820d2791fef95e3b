"""A hung disk in a cluster of three, as autopilot and readiness report it."""

from __future__ import annotations

import asyncio

import pytest

from pyconsul.formats import FOURTH
from pyconsul.model.server_health import DISK_STALLED
from pyconsul.server import readiness
from pyconsul.state.fsm.commands import KVSet
from tests.unit.server.small_cluster import Cluster, until
from tests.unit.server.test_readiness import reports

pytestmark = pytest.mark.slow


async def test_a_leader_with_a_hung_disk_is_replaced_and_reported(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for number in range(3):
        await cluster.start(number)
    await cluster.voters(3)
    sick = await cluster.leader()
    monkeypatch.setattr(sick.raft.writer, "save", lambda batch: None)
    await sick.consensus.write(KVSet(b"a", b"", 0))
    await until(lambda: not sick.raft.is_leader, "another leader")
    await reports(sick, readiness.DISK_STALLED)
    await reports(await cluster.leader(), "")

    async with asyncio.timeout(60):
        while (state := await sick.operators.autopilot_state()) is None or sick.config.node_id not in state.problems:
            await asyncio.sleep(0.05)
    assert state.problems[sick.config.node_id][0].kind == DISK_STALLED and state.failure_tolerance == 0
    assert any("stalled" in getattr(each, "pairs", {}).get("reason", "") for each in caplog.records)

    monkeypatch.setattr(sick.consensus.format_gate, "format_of", lambda id_: FOURTH)
    plain = await sick.operators.autopilot_state()
    assert plain is not None and (plain.healthy, len(plain.servers), plain.problems) == (False, 3, {})


async def test_a_leader_with_a_stalled_disk_is_ready_while_writes_are_committed(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(3):
        await cluster.start(number)
    await cluster.voters(3)
    leader = await cluster.leader()
    monkeypatch.setattr(leader._sick_disk, "_transfer", lambda *arguments: None)
    monkeypatch.setattr(leader.raft.writer, "save", lambda batch: None)
    await leader.consensus.write(KVSet(b"a", b"", 0))
    await until(lambda: leader.health.storage is not None, "a stalled disk")
    await reports(leader, "")
