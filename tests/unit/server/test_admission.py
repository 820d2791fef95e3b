"""Which servers a leader adds to Raft, and what a server does that leaves."""

import asyncio

import msgspec
import pytest

from pyconsul.config.sections import RaftTiming
from pyconsul.config.setting import default
from pyconsul.gossip.member import LEFT
from pyconsul.model.server_health import BEHIND
from pyconsul.raft.on_vote import DOUBLINGS_MAX
from pyconsul.server.backend import ReadMode
from pyconsul.server.config import ELECTION_TICKS
from pyconsul.server.lifecycle import admission, leaving, outside_leaders, outsider_probe
from pyconsul.state.fsm.commands import KVSet
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time


async def found_alone(cluster: Cluster, number: int):
    cluster.configure(bootstrap=True, bootstrap_expect=0)
    server = await cluster.start(number)
    cluster.configure(bootstrap=False)
    return server


def peers(server) -> set[str]:
    return {each.id for each in server.raft.core.configuration.servers}


async def test_an_unresponsive_server_is_logged_and_does_not_keep_other_servers_out_of_raft(
    cluster: Cluster, caplog
) -> None:
    cluster.configure(bootstrap_expect=0)
    await cluster.start(1)
    await cluster.stop(1)
    leader, new = await found_alone(cluster, 0), await cluster.start(2)
    await asyncio.sleep(50)
    assert peers(leader) == {leader.config.node_id, new.config.node_id}
    [record] = [each for each in caplog.records if each.getMessage() == admission.SILENT]
    assert record.pairs["server"] == "n1" and record.pairs["address"]
    await cluster.start(1)
    await cluster.voters(3)


async def test_a_server_of_another_datacenter_does_not_count_for_bootstrap_expect(cluster: Cluster) -> None:
    cluster.tags[1] = {"dc": "dc2"}
    first, _ = await cluster.start(0), await cluster.start(1)
    await asyncio.sleep(10)
    assert not peers(first)


async def test_a_leader_adds_no_new_server_while_gossip_also_has_a_server_of_another_cluster(
    cluster: Cluster, caplog
) -> None:
    one, other = await found_alone(cluster, 0), await found_alone(cluster, 1)
    new = await cluster.start(2)
    await asyncio.sleep(30)
    assert [len(peers(each)) for each in (one, other, new)] == [1, 1, 0]
    assert outsider_probe.OTHER_CLUSTER in caplog.text
    await cluster.stop(1)
    await until(lambda: peers(new) == {one.config.node_id, new.config.node_id}, "the new server is added", 15)


async def test_a_leader_outside_the_configuration_is_accepted_once_it_becomes_reachable(cluster: Cluster) -> None:
    leader, away = await cluster.lose_a_follower()
    may_follow, away_id = leader.may_follow, cluster._configs[away].node_id
    for _ in range(2):
        assert not may_follow(away_id)
        await asyncio.sleep(10)
    await cluster.start(away)
    await until(lambda: may_follow(away_id), "the second answer counts")


@pytest.mark.parametrize("multiplier", [1, 5, 10])
async def test_a_non_member_candidate_is_ignored_at_first_and_then_accepted_for_a_limited_time(
    cluster: Cluster, multiplier
) -> None:
    """Its first request is dropped. From multiplier 5 on, all others were too, and a majority elected no leader."""
    cluster.configure(raft=msgspec.structs.replace(default(RaftTiming), multiplier=multiplier))
    await cluster.start_voters()
    voter, candidate, _ = cluster.running
    await until(lambda: all(each.consensus.store.timeline.origin for each in cluster.running), "all know their origin")
    may_follow, tick_seconds = voter.may_follow, voter.raft.tick_seconds
    assert not may_follow(candidate.config.node_id)
    await asyncio.sleep((2 * ELECTION_TICKS << DOUBLINGS_MAX) * tick_seconds)
    assert may_follow(candidate.config.node_id)
    await asyncio.sleep(outside_leaders.FOLLOW_TICKS * tick_seconds)
    assert not may_follow(candidate.config.node_id)


async def test_a_leaving_server_passes_on_the_leadership_that_another_leaver_hands_it(cluster: Cluster) -> None:
    leader = await cluster.start_voters()
    leaver, stays = (each for each in cluster.running if each is not leader)
    await leaver.prepare_leave()
    await leader.operators.transfer_leadership(leaver.config.node_id)
    await leader.prepare_leave()
    term = leader.raft.core.term
    await asyncio.sleep(3)  # they leave the WAN pool
    assert leader.raft.core.term == term
    for each in (leader, leaver):
        cluster.fail(cluster.servers.index(each), LEFT)
    await asyncio.gather(leader.finish_leave(), leaver.finish_leave())
    assert leaving.is_removed(leader.raft) and leaving.is_removed(leaver.raft)
    await until(lambda: stays.raft.is_leader and stays.raft.core.is_alone, "the last server leads alone")


async def test_a_server_that_has_left_forwards_requests_until_it_stops(cluster: Cluster) -> None:
    leader = await cluster.start_voters()
    leaver = next(each for each in cluster.running if each is not leader)
    await leaver.prepare_leave()
    cluster.fail(cluster.servers.index(leaver), LEFT)
    await until(lambda: leaving.is_removed(leaver.raft), "its removal")
    for seconds in (0.1, 5):
        await asyncio.sleep(seconds)
        assert leaver.health.refusal(ReadMode.DEFAULT) and leaver.health.reads.kind == BEHIND  # so reads are forwarded
        assert await leaver.consensus.write(KVSet(b"a", b"1")) is True
