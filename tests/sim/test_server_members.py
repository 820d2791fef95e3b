"""Single happenings among members, end to end: gossip, the catalog, Raft."""

from functools import partial

import pytest

from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.catalog import CRITICAL, SERF_CHECK_ID
from tests.sim.runtime import IO
from tests.sim.servers.calm import Calm, follower
from tests.sim.servers.cluster import ServerSimulation
from tests.sim.servers.convergence import check_agreement
from tests.sim.servers.fakes import surroundings

FIVE_SERVERS_SEED = 0
NOTICED_SECONDS = 30.0
"""Suspicion lasts 4 to 24 s at the periods of a LAN, and 2 s pass at most until two others have probed a server."""


def catalog_status(cluster: ServerSimulation, name: str) -> str | None:
    leader = cluster.leader()
    assert leader is not None
    check = leader.raft.machine.store.catalog.check(name, SERF_CHECK_ID)
    return None if check is None else check.status


def test_gossip_and_catalog_notice_a_dead_server_and_accept_it_again_after_its_restart() -> None:
    cluster = Calm()
    with surroundings(cluster):
        cluster.begin()
        victim = follower(cluster)
        victim.wanted = False
        victim.die(True)
        cluster.wait(3.0)
        assert cluster.statuses(victim.name) == {ALIVE}, "it may still be slow"
        for _ in range(int(NOTICED_SECONDS)):
            cluster.wait(1.0)
            if cluster.statuses(victim.name) <= {FAILED, LEFT}:
                break
        # Autopilot tells everybody that a failed server will not come back; until then it has failed.
        assert cluster.statuses(victim.name) <= {FAILED, LEFT}
        assert catalog_status(cluster, victim.name) in (CRITICAL, None)
        victim.start()
        cluster.wait(30.0)
        check_agreement(cluster)


def test_a_cluster_of_two_elects_a_new_leader_if_its_leader_dies_a_second_after_a_third_server_joins() -> None:
    cluster = Calm()
    cluster.setting.expect, cluster.setting.stabilization = 2, "10s"
    *first, third = cluster.nodes.values()
    assert len(first) == 2
    with surroundings(cluster):
        for each in first:
            cluster.runtime.push(0.0, IO, each.start)
        cluster.wait(20.0)
        cluster.runtime.push(0.0, IO, third.start)
        while len(cluster.seen_by(first[0].name)) < 3:
            cluster.wait(0.1)
        cluster.wait(1.0)
        victim = cluster.leader()
        assert victim is not None
        victim.wanted = False
        victim.die(True)
        cluster.wait(5.0)
        assert cluster.leader() is not None


@pytest.mark.gate
def test_a_server_that_leaves_is_out_of_gossip_catalog_and_raft_until_it_restarts() -> None:
    cluster = Calm()
    with surroundings(cluster):
        cluster.begin()
        victim = follower(cluster)
        victim.wanted = False
        cluster.gossip.leave(victim)
        cluster.wait(45.0)  # one that has missed the intent to leave learns of it by push-pull
        leader = cluster.leader()
        assert leader is not None
        assert not victim.running
        assert cluster.statuses(victim.name) == {LEFT}
        assert catalog_status(cluster, victim.name) is None
        assert victim.name not in {server.id for server in leader.raft.core.configuration.servers}
        victim.start()
        cluster.wait(30.0)
        check_agreement(cluster)


def test_a_live_server_refutes_a_forced_leave() -> None:
    cluster = Calm()
    with surroundings(cluster):
        cluster.begin()
        target = follower(cluster)
        cluster.runtime.push(0.0, IO, partial(cluster.gossip.drop, cluster.leader(), target, True))  # type: ignore[arg-type]
        cluster.wait(20.0)
        check_agreement(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("failed", [False, True], ids=["at once", "after they were missed"])
@pytest.mark.parametrize("power", [False, True], ids=["processes", "machines"])
def test_servers_that_restarted_on_both_sides_of_a_partition_reunite_after_it_heals(failed: bool, power: bool) -> None:
    """Each server finds a member on its own side, which ends its joining. If it then forgot the other known members,
    gossip would stay split, and autopilot would remove the smaller part.
    """
    cluster = Calm(FIVE_SERVERS_SEED)
    assert len(cluster.nodes) == 5
    assert cluster.setting.joins_all
    left, right = {"s1", "s2", "s4"}, {"s3", "s5"}
    with surroundings(cluster):
        cluster.begin()
        cluster.network.blocked = {(a, b) for a in cluster.nodes for b in cluster.nodes if (a in left) != (b in left)}
        if failed:
            cluster.wait(2 * NOTICED_SECONDS)  # one after the other
            for side, others in ((left, right), (right, left)):
                assert all(cluster.seen_by(name)[other] != ALIVE for name in side for other in others)
        for each in cluster.nodes.values():
            each.die(False)
            if power:
                each.files.crash()
        cluster.wait(90.0)  # each address of the other side costs 10 s
        for side in (left, right):
            for name in side:
                assert cluster.seen_by(name) == dict.fromkeys(side, ALIVE)
        cluster.network.blocked = set()
        cluster.wait(120.0)
        check_agreement(cluster)
