"""When a voter that gossip does not have as a server loses its vote, and what readiness says meanwhile."""

import asyncio

import msgspec
import pytest

from pyconsul.server.health.readiness import why_not_ready
from pyconsul.server.health.succession import NO_VOTE, PREDECESSOR, why_not_a_voter
from pyconsul.server.leadership.autopilot_runner import CLEANUP_SECONDS, UNKNOWN_GRACE_SECONDS
from pyconsul.server.tags import client_tags
from tests.kit.cluster import Cluster, until_readiness
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time

NEW_ID = "00000000-0000-4000-8000-000000000001"


async def start_successor(cluster: Cluster, number: int):
    """It has the name of that server, an empty disk, and another address."""
    config = cluster._configs[number]
    cluster._configs[number] = msgspec.structs.replace(config, node_id=NEW_ID, data_dir=config.data_dir / "new")
    return await cluster.start(number)


async def test_a_replaced_server_id_is_removed_from_the_voters_despite_frequent_leader_changes(
    cluster: Cluster,
) -> None:
    cluster.configure(autopilot={"MinQuorum": 3})
    leader, away = await cluster.lose_a_follower()
    await start_successor(cluster, away)
    for _ in range(3):
        await asyncio.sleep(4.0)
        await leader.operators.transfer_leadership("")
    await asyncio.sleep(4.0)
    assert set(leader.raft.core.voters) == {each.config.node_id for each in cluster.running}


async def test_a_replacement_server_is_ready_once_it_votes_and_its_predecessor_does_not(cluster: Cluster) -> None:
    cluster.configure(autopilot={"MinQuorum": 3, "ServerStabilizationTime": "2s"})
    leader, away = await cluster.lose_a_follower()
    await asyncio.sleep(3.0)
    new, reasons = await start_successor(cluster, away), []
    while await why_not_ready(new, ""):
        await asyncio.sleep(0.05)
    while reason := await why_not_a_voter(new, is_starting=True):
        reasons.append(reason)
        assert await why_not_a_voter(leader, is_starting=False) == ""
        await asyncio.sleep(0.05)
    assert list(dict.fromkeys(reasons)) == [NO_VOTE, PREDECESSOR]
    assert set(leader.raft.core.voters) == {each.config.node_id for each in cluster.running}


@pytest.mark.parametrize("was_leader", [True, False])
async def test_a_replacement_is_not_ready_while_gossip_sees_its_predecessor_alive(cluster, was_leader) -> None:
    """A new leader promotes it at once. It was ready then, and stopping the next server lost the quorum."""
    leader = await cluster.start_voters()
    old = leader if was_leader else next(each for each in cluster.running if each is not leader)
    await cluster.stop(away := cluster.servers.index(old))
    cluster._configs[away] = msgspec.structs.replace(cluster._configs[away], node_name="successor")
    new = await start_successor(cluster, away)
    await until(lambda: new.config.node_id in new.raft.core.voters, "its promotion")
    await asyncio.sleep(1)
    assert await why_not_a_voter(new, is_starting=True) == PREDECESSOR


async def test_a_fourth_server_is_ready_although_another_voters_disk_is_full(cluster: Cluster) -> None:
    """A rollout that starts the successor first would never get to stop the full one."""
    leader = await cluster.start_voters()
    full = next(each for each in cluster.running if each is not leader)
    full.raft.writer.save = lambda batch: None
    full.raft.set_disk_full(True)
    await asyncio.sleep(3)
    first = msgspec.structs.replace(cluster._configs[0], data_dir=cluster._configs[0].data_dir.with_name("n3"))
    cluster._configs.append(msgspec.structs.replace(first, node_name="n3"))
    cluster.servers.append(None)
    new = await start_successor(cluster, 3)
    await until(lambda: new.config.node_id in new.raft.core.voters, "its promotion")
    await asyncio.sleep(3)
    assert full.raft.core.persisted_index < leader.raft.core.configuration_index
    assert await why_not_a_voter(new, is_starting=True) == ""


@pytest.mark.parametrize("settings", [{"MinQuorum": 4}, {"CleanupDeadServers": False}])
async def test_a_replacement_is_ready_if_autopilot_settings_keep_its_predecessor(cluster: Cluster, settings) -> None:
    cluster.configure(autopilot=settings)
    leader, away = await cluster.lose_a_follower()
    new = await start_successor(cluster, away)
    await asyncio.sleep(2 * UNKNOWN_GRACE_SECONDS)
    assert len(leader.raft.core.voters) == 4
    assert await why_not_a_voter(new, is_starting=True) == ""


async def test_a_voter_that_returns_as_a_client_agent_loses_its_vote_but_stays_in_the_catalog(cluster: Cluster) -> None:
    leader, away = await cluster.lose_a_follower()
    name, node_id = cluster._configs[away].node_name, cluster._configs[away].node_id
    cluster.gossip.announce(name, client_tags(node_id, "dc1", 0))
    cluster.gossip.force_leave = lambda *arguments: pytest.fail("the agent is alive")
    leader.members_changed(joined_server=False)
    await until(lambda: node_id not in leader.raft.core.voters, "its removal", 2.5 * CLEANUP_SECONDS)
    assert leader.consensus.store.catalog.node(name) is not None


async def test_a_voter_unknown_to_gossip_is_removed_only_after_the_grace_period(cluster: Cluster) -> None:
    leader, away = await cluster.lose_a_follower()
    await until(lambda: leader.consensus.store.catalog.node(f"n{away}"), "its node")
    del cluster.gossip.known[f"n{away}"]
    await asyncio.sleep(UNKNOWN_GRACE_SECONDS - CLEANUP_SECONDS)
    assert len(leader.raft.core.voters) == 3
    await until(lambda: len(leader.raft.core.voters) == 2, "its removal", 4 * CLEANUP_SECONDS)


async def test_a_restarted_server_is_ready_without_waiting_for_a_predecessors_removal(cluster: Cluster) -> None:
    _, away = await cluster.lose_a_follower()
    server = await cluster.start(away)
    await until_readiness(server, "")
    server.consensus.store.catalog.node_by_id = lambda node_id: None
    server.operators.autopilot_state = lambda: pytest.fail("it waits for no removal")
    assert await why_not_a_voter(server, is_starting=True) == ""


async def test_min_quorum_keeps_a_voter_that_gossip_does_not_know(cluster: Cluster) -> None:
    cluster.configure(autopilot={"MinQuorum": 3})
    leader, away = await cluster.lose_a_follower()
    await until(lambda: leader.consensus.store.catalog.node(f"n{away}"), "its node")
    del cluster.gossip.known[f"n{away}"]
    await asyncio.sleep(2 * UNKNOWN_GRACE_SECONDS)
    assert len(leader.raft.core.voters) == 3


async def test_a_voter_that_answers_is_never_removed_as_unknown(cluster: Cluster) -> None:
    leader = await cluster.start_voters()
    unknown, other = (each for each in cluster.running if each is not leader)
    del cluster.gossip.known[unknown.config.node_name]
    await asyncio.sleep(2 * UNKNOWN_GRACE_SECONDS)
    assert leader.consensus.store.catalog.node(unknown.config.node_name) is None
    assert len(leader.raft.core.voters) == 3
    assert await why_not_a_voter(other, is_starting=True) == ""
