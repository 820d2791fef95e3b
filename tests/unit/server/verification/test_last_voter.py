"""The last voter in service keeps its vote. Quarantined voters alone would serve nothing, and never be repaired."""

import json

import pytest

from pyconsul.config.sections import RaftVerification
from pyconsul.config.setting import default
from pyconsul.errors import CallerError
from pyconsul.raft.config import DemoteVoter, RemoveServer
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm.commands import KVSet
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until
from tests.unit.server.verification.harness import NO_REPAIR, corrupt, repaired, start_with_key

pytestmark = pytest.mark.virtual_time

REFUSAL = "last voter in service"


async def two_voters(cluster: Cluster, state: bytes = b"wrong") -> tuple[ConsensusServer, ConsensusServer]:
    """The leader and a follower with this state. The third server was removed after a verification."""
    cluster.configure(raft_verification=NO_REPAIR)
    leader, follower, other = await start_with_key(cluster)
    corrupt(follower, state)
    await leader.operators.verify()
    await cluster.stop(cluster.servers.index(other))
    del cluster.gossip.known[other.config.node_name]
    await leader.operators.remove_peer(other.config.node_id, "")
    return leader, follower


async def test_the_last_voter_in_service_is_neither_removed_nor_demoted_but_the_quarantined_one_is(
    cluster: Cluster,
) -> None:
    leader, quarantined = await two_voters(cluster)
    core = leader.raft.core
    for id_, address in ((core.id, ""), (None, leader.connections.own_address)):
        with pytest.raises(CallerError, match=REFUSAL):
            await leader.operators.remove_peer(id_, address)
    for change in (RemoveServer, DemoteVoter):
        with pytest.raises(CallerError, match=REFUSAL):
            leader.raft.propose_configuration(change(core.id))
    await leader.operators.remove_peer(quarantined.config.node_id, "")
    assert core.voters == (core.id,)


async def test_a_restarted_leader_learns_of_a_quarantine_before_it_removes_itself(cluster: Cluster) -> None:
    leader, _ = await two_voters(cluster)
    await cluster.stop(number := cluster.servers.index(leader))
    leader = await cluster.start(number)
    with pytest.raises(CallerError, match=REFUSAL):
        await leader.operators.remove_peer(leader.config.node_id, "")


async def test_adding_a_third_voter_gives_the_majority_needed_to_repair_a_quarantined_server(cluster: Cluster) -> None:
    leader, quarantined = await two_voters(cluster)
    quarantined.verifier.settings = default(RaftVerification)
    await cluster.start(cluster.servers.index(None))
    await cluster.voters(3)
    await leader.operators.verify()
    await repaired(quarantined)


async def test_removing_the_leader_of_two_healthy_voters_makes_the_follower_lead(cluster: Cluster) -> None:
    leader, follower = await two_voters(cluster, b"right")
    await leader.operators.remove_peer(leader.config.node_id, "")
    await until(lambda: follower.raft.is_leader, "it leads")


async def test_peers_json_puts_a_quarantined_survivor_into_service(cluster: Cluster) -> None:
    leader, survivor = await two_voters(cluster)
    peers = [{"id": survivor.config.node_id, "address": survivor.connections.own_address}]
    await cluster.stop(cluster.servers.index(leader))
    await cluster.stop(number := cluster.servers.index(survivor))
    (survivor.config.data_dir / "raft" / "peers.json").write_text(json.dumps(peers))
    assert await (await cluster.start(number)).consensus.write(KVSet(b"after", b""))
