"""A difference without a majority lasts until an operator decides. Else copies of a wrong state could outvote."""

import asyncio
import shutil
from pathlib import Path
from unittest import mock

import pytest

from pyconsul.errors import DiskFullError
from pyconsul.formats import FORMAT
from pyconsul.model.verification import AGREES, DIFFERS, Verification
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.archive.container import ArchiveReader, state_in
from pyconsul.storage.quarantine import QuarantineFiles
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until
from tests.releases import layouts
from tests.unit.server.verification.harness import NO_REPAIR, corrupt, repaired, start_with_key, value

pytestmark = pytest.mark.virtual_time


def file_of(server: ConsensusServer) -> Path:
    return server.config.data_dir / "raft" / "dispute"


def alarms(cluster: Cluster) -> set[bool]:
    found = [each.operators.last_verification() for each in cluster.running]
    return {each is not None and each.status == DIFFERS for each in found}


async def start(cluster: Cluster, number: int) -> ConsensusServer:
    server = await cluster.start(number)
    await until(lambda: bool(value(server) and server.raft.core.leader_id), "it has caught up")
    return server


async def begin_dispute(cluster: Cluster) -> tuple[ConsensusServer, ConsensusServer, ConsensusServer]:
    """The wrong leader, the right follower, and a server that was rebuilt afterwards with the wrong state."""
    wrong, right, away = await start_with_key(cluster)
    await cluster.stop(number := cluster.servers.index(away))
    corrupt(wrong)
    await wrong.operators.verify()
    shutil.rmtree(away.config.data_dir / "raft")
    corrupt(copy := await start(cluster, number))
    await asyncio.sleep(1.0)
    return wrong, right, copy


async def test_a_server_rebuilt_with_the_wrong_state_does_not_help_outvote_the_correct_server(cluster: Cluster) -> None:
    wrong, right, copy = await begin_dispute(cluster)
    await wrong.operators.transfer_leadership(copy.config.node_id)
    found = await copy.operators.verify()
    assert all(each.in_service and "until an operator decides" in each.detail for each in found.servers)
    assert value(right) == b"right" and not right.raft.out_of_service
    [saved] = await right.verifier.repair.copies()
    with Path(saved).open("rb") as file:
        assert b"right" in b"".join(state_in(file, ArchiveReader()))


async def test_a_restarted_server_keeps_the_alarm_about_other_servers_state_mismatch_while_they_are_down(
    cluster: Cluster,
) -> None:
    *_, copy = await begin_dispute(cluster)
    number = cluster.servers.index(copy)
    for each in range(3):
        await cluster.stop(each)
    await cluster.start(number)
    assert alarms(cluster) == {True}


@pytest.mark.parametrize("damage", [None, b"", b"\0" * 9])
async def test_a_returning_server_reports_its_unresolved_state_mismatch_to_servers_that_forgot_it(
    cluster: Cluster, damage: bytes | None
) -> None:
    wrong, right, copy = await begin_dispute(cluster)
    await cluster.stop(number := cluster.servers.index(right))
    for each in (wrong, copy):
        await each.verifier.dispute.end()
    if damage is not None:
        file_of(right).write_bytes(damage)
    await start(cluster, number)
    assert all(each.in_service for each in (await wrong.operators.verify()).servers)
    assert all(file_of(each).exists() for each in cluster.running)


async def test_only_a_manual_verification_clears_an_unresolved_state_mismatch_and_reenables_repairs(
    cluster: Cluster,
) -> None:
    wrong, right, copy = await begin_dispute(cluster)
    for each in (wrong, copy):
        corrupt(each, b"right")
    before = wrong.verifier.last
    await until(lambda: wrong.verifier.last is not before, "a periodic verification")
    assert alarms(cluster) == {True}
    assert (await right.operators.verify()).status == AGREES
    assert alarms(cluster) == {False} and not any(file_of(each).exists() for each in cluster.running)
    corrupt(copy)
    await right.operators.verify()
    await repaired(copy)


async def test_a_state_mismatch_is_reported_until_the_differing_server_is_out_of_both_raft_and_gossip(
    cluster: Cluster,
) -> None:
    wrong, right, _ = await begin_dispute(cluster)
    await cluster.stop(cluster.servers.index(right))
    assert (await wrong.operators.verify()).status == DIFFERS
    await wrong.operators.remove_peer(right.config.node_id, "")
    assert "force-leave -prune" in (await wrong.operators.verify()).servers[-1].detail
    del cluster.gossip.known[right.config.node_name]
    assert (await wrong.operators.verify()).status == AGREES


async def test_a_server_with_an_unresolved_state_mismatch_stays_in_service_when_an_unaware_leader_outvotes_it(
    cluster: Cluster,
) -> None:
    wrong, right, _ = await begin_dispute(cluster)
    await wrong.verifier.dispute.end()
    with mock.patch.object(wrong.verifier.dispute, "learn"):
        await wrong.operators.verify()
        assert right.verifier.last.outvoted == [right.config.node_id] and not right.raft.out_of_service
        corrupt(right)
        assert (await right.operators.verify()).status == DIFFERS


async def test_a_state_mismatch_record_that_a_full_disk_refused_is_saved_by_the_next_verification(
    cluster: Cluster,
) -> None:
    with mock.patch.object(QuarantineFiles, "set_dispute", side_effect=DiskFullError("no space")):
        wrong, *_ = await begin_dispute(cluster)
    await wrong.operators.verify()
    assert all(file_of(each).exists() for each in cluster.running)


async def test_a_repair_fails_if_the_servers_to_copy_from_have_an_unresolved_state_mismatch(cluster: Cluster) -> None:
    cluster.configure(raft_verification=NO_REPAIR)
    leader, quarantined, other = await start_with_key(cluster)
    for each in (quarantined, other):
        corrupt(each)
        await leader.operators.verify()
    repair = quarantined.verifier.repair
    repair.start(lambda: pytest.fail("the repair has succeeded"))
    await until(lambda: not repair.is_running, "the end of the repair")
    assert "without a majority" in repair.error and repair.is_quarantined and not leader.raft.out_of_service


def test_the_file_that_records_an_unresolved_state_mismatch_keeps_its_released_layout() -> None:
    layouts.check("dispute", {"raft/dispute": Verification}, FORMAT)
