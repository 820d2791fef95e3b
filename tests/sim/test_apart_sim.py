"""A cluster of ours beside one of Consul, whose agents are our core with Consul's merge check."""

from collections.abc import Sequence

import pytest

from pyconsul.gossip.member import Member
from pyconsul.gossip.messages import STATE_DEAD
from pyconsul.gossip.pool.config import lan_merge_check
from pyconsul.version import BUILD_TAG
from tests.sim.gossip_cluster import GossipSimulation, Host

SEEDS = range(3)
OLD, BYSTANDER, NEW, MOVED = range(4)


def consul_check(members: Sequence[Member]) -> str | None:
    """What all versions have in common: no node ID occurs twice."""
    ids = [member.tags["id"] for member in members]
    return "conflicting node ID" if len(set(ids)) < len(ids) else None


def start(cluster: GossipSimulation, number: int, role: str, ours: bool, join: Host | None = None) -> Host:
    """Starts an agent without a snapshot, in the place of a former one with this number."""
    tags = {"role": role, "dc": "dc1", "id": f"id{number}", "build": BUILD_TAG if ours else "1.8.7:"}
    check = lan_merge_check(f"m{number}", tags["id"], "dc1") if ours else consul_check
    host = cluster.add(number, tags, check, keeps_apart=ours)
    if join is not None:
        cluster.join(host, join)
    cluster.run(1.0)
    return host


def two_clusters(seed: int) -> tuple[GossipSimulation, Host, Host, Host]:
    cluster = GossipSimulation(0, seed)
    old = start(cluster, OLD, "consul", ours=False)
    bystander = start(cluster, BYSTANDER, "node", ours=False, join=old)
    return cluster, old, bystander, start(cluster, NEW, "consul", ours=True)


def knows(host: Host, other: Host) -> bool:
    return other.name in host.core.serf.members


@pytest.mark.parametrize("role", ["consul", "node"])
def test_joins_between_a_pyconsul_agent_and_a_consul_cluster_are_refused_in_both_directions(role: str) -> None:
    cluster, old, bystander, _ = two_clusters(0)
    ours = start(cluster, MOVED, role, ours=True)
    for theirs in (old, bystander):
        cluster.join(ours, theirs)
        cluster.join(theirs, ours)
    cluster.run(5.0)
    assert set(old.core.serf.members) == set(bystander.core.serf.members) == {old.name, bystander.name}
    assert set(ours.core.serf.members) == {ours.name}
    assert not ours.core.mixing.warning


@pytest.mark.parametrize("seed", SEEDS)
def test_gossip_does_not_reconnect_to_a_failed_member_that_has_moved_to_a_consul_cluster(seed: int) -> None:
    """If a reconnect told it our members, Consul's agents would send requests to the servers of both clusters."""
    cluster, old, _, new = two_clusters(seed)
    cluster.crash(start(cluster, MOVED, "node", ours=False, join=new).name)
    cluster.run(45.0)
    moved = start(cluster, MOVED, "node", ours=False, join=old)
    cluster.run(70.0)
    assert knows(old, moved) and not knows(moved, new) and not knows(old, new)


@pytest.mark.parametrize("seed", SEEDS)
def test_gossip_reconnects_to_a_failed_consul_client_agent_that_restarts_and_joins_no_cluster(seed: int) -> None:
    cluster, _, _, new = two_clusters(seed)
    cluster.crash(start(cluster, MOVED, "node", ours=False, join=new).name)
    cluster.run(45.0)
    assert new.state_of(f"m{MOVED}") >= STATE_DEAD
    back = start(cluster, MOVED, "node", ours=False)
    cluster.run_until(lambda: knows(back, new), 31.0, "it is called")


@pytest.mark.parametrize("seed", SEEDS)
def test_a_pyconsul_agent_that_replaces_a_killed_consul_agent_does_not_merge_the_two_gossip_pools(seed: int) -> None:
    """If a push/pull told our members, Consul's agents would send requests to the servers of both clusters."""
    cluster, old, bystander, new = two_clusters(seed)
    start(cluster, MOVED, "node", ours=False, join=old)
    cluster.run(5.0)
    cluster.crash(f"m{MOVED}")
    moved = start(cluster, MOVED, "node", ours=True, join=new)
    cluster.run(100.0)
    assert knows(new, moved) and not knows(old, new) and not knows(new, bystander)
    assert not new.core.mixing.warning


@pytest.mark.gate
@pytest.mark.parametrize("seed", SEEDS)
def test_all_servers_warn_within_seconds_of_a_merge_with_a_consul_cluster_until_consuls_server_is_gone(
    seed: int,
) -> None:
    cluster, old, bystander, new = two_clusters(seed)
    ours = [new, *(start(cluster, 10 + n, "consul" if n < 2 else "node", ours=True, join=new) for n in range(12))]
    servers = ours[:3]
    moved = start(cluster, MOVED, "node", ours=False, join=new)
    cluster.run(5.0)
    cluster.join(old, moved)  # as its reconnect does
    cluster.run_until(lambda: all(each.core.mixing.warning for each in servers), 5.0, "all servers notice")
    assert new.core.mixing.warning.startswith(
        "This cluster is mixed with that of Consul's servers m0 (10.0.0.0): these agents send requests to both: m1, m3"
    )

    cluster.crash(moved.name)
    cluster.run(30.0)
    assert new.core.mixing.warning, "the others hold the clusters together"

    cluster.crash(old.name)
    cluster.run_until(lambda: not any(each.core.mixing.warning for each in servers), 60.0, "the warning ends")
    assert knows(bystander, new)
