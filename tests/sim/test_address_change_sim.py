"""Servers that move, and clones (docs/design/gossip.md, "A server at a new address")."""

from collections.abc import Iterable
from itertools import product

import pytest

from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.timings import LAN, WAN, Timings
from pyconsul.server.tags import client_tags, server_tags
from tests.sim.gossip_cluster import GossipSimulation, Host

pytestmark = [pytest.mark.gate, pytest.mark.timeout(0), pytest.mark.parametrize("seed", range(2))]

BEFORE_RECLAIM = LAN.dead_node_reclaim_time
"""Seconds after a failure in which only the probes of the old address can admit a rival."""


def tags_of(number: int, datacenter: str = "dc1") -> dict[str, str]:
    return server_tags(f"id{number}", datacenter, 8300, False, 0, None)


def formed(
    seed: int, servers: int = 3, more: Iterable[dict[str, str]] = (), timings: Timings = LAN
) -> GossipSimulation:
    cluster = GossipSimulation(0, seed, timings=timings)
    for number, tags in enumerate([*map(tags_of, range(servers)), *more]):
        cluster.add(number, tags)
    cluster.form()
    cluster.run(2 + cluster.random.random())
    return cluster


def start_copy(cluster: GossipSimulation, original: Host, number: int = 100, **tags: str) -> Host:
    """Starts an agent with the same name and tags at another address."""
    return cluster.add(number, original.core.serf.config.tags | tags, name=original.name)


def join_servers(cluster: GossipSimulation, host: Host) -> Host:
    for other in cluster.alive_hosts():
        if other.name != host.name and other.core.serf.config.tags["role"] == "consul":
            cluster.join(host, other)
    return host


def move(cluster: GossipSimulation, name: str, number: int = 100, **tags: str) -> Host:
    cluster.crash(name)
    cluster.run(cluster.random.uniform(0, 4))
    return join_servers(cluster, start_copy(cluster, cluster.by_name[name], number, **tags))


def cut(cluster: GossipSimulation, these: Iterable[Host], those: Iterable[Host]) -> None:
    cluster.cuts |= {frozenset((one.address, other.address)) for one, other in product(these, those)}


def knows(host: Host, other: Host) -> bool:
    member = host.core.serf.members.get(other.name)
    return member is not None and (member.address, member.status) == (other.address, ALIVE)


def settle(cluster: GossipSimulation, limit: float) -> float:
    pairs = list(product(cluster.alive_hosts(), repeat=2))
    return cluster.run_until(lambda: all(knows(*pair) for pair in pairs), limit, "all know all addresses")


def events_about(cluster: GossipSimulation, rival: Host) -> list[str]:
    """The kinds of all events that other agents ever had about it."""
    events = (event for host in cluster.hosts.values() if host is not rival for _, event in host.events)
    return [each.kind for each in events if any(member.address == rival.address for member in each.members)]


@pytest.mark.parametrize(("servers", "clients"), [(2, 0), (3, 0), (5, 0), (3, 6)])
def test_each_servers_new_address_is_accepted_within_seconds_in_a_rolling_restart(
    seed: int, servers: int, clients: int
) -> None:
    """If a new address were refused until the server had been dead for 30 s, each pod would not vote for a minute."""
    cluster = formed(seed, servers, [client_tags(f"client{number}", "dc1", 0) for number in range(clients)])
    for number in range(servers):
        moved = move(cluster, f"m{number}", 100 + number)
        settle(cluster, 12 if clients else 6)
        cluster.run(3)
        assert set(events_about(cluster, moved)) == {"member-join"}


def test_a_moved_server_gets_a_higher_incarnation_than_it_had_at_its_old_address(seed: int) -> None:
    cluster = formed(seed)
    original = cluster.by_name["m0"]
    for count in range(9):
        original.core.serf.set_tags(tags_of(0) | {"count": str(count)})
    cluster.run(2)
    move(cluster, "m0")
    settle(cluster, 6)
    assert cluster.by_name["m1"].core.swim.nodes["m0"].incarnation > original.core.swim.incarnation


def test_a_servers_new_address_is_accepted_under_packet_loss(seed: int) -> None:
    cluster = formed(seed)
    cluster.loss = 0.05
    move(cluster, "m0")
    settle(cluster, 20)


def test_a_servers_new_address_is_accepted_within_seconds_although_another_member_has_its_old_one(seed: int) -> None:
    cluster = formed(seed)
    cluster.crash("m0")
    join_servers(cluster, cluster.add(0, client_tags("other", "dc1", 0), name="other"))
    move(cluster, "m0")
    settle(cluster, 12)


def test_another_datacenter_always_knows_a_server_during_a_rolling_restart(seed: int) -> None:
    cluster = formed(seed, more=[tags_of(number, "dc2") for number in (3, 4, 5)], timings=WAN)
    for number in range(3):
        move(cluster, f"m{number}", 100 + number)
        for remote in ("m3", "m4", "m5"):
            assert any(knows(cluster.by_name[remote], cluster.by_name[name]) for name in ("m0", "m1", "m2"))
        cluster.run(10)
    settle(cluster, 30)


@pytest.mark.parametrize(("count", "limit"), [(2, 120), (3, 2)])
def test_servers_that_move_at_once_find_each_other(seed: int, count: int, limit: float) -> None:
    cluster = formed(seed)
    originals = cluster.alive_hosts()[:count]
    for original in originals:
        cluster.crash(original.name)
    for number, original in enumerate(originals):
        join_servers(cluster, start_copy(cluster, original, 100 + number))
    settle(cluster, limit)


@pytest.mark.parametrize("loss", [0.0, 0.3])
def test_the_clone_of_a_running_server_is_never_accepted(seed: int, loss: float) -> None:
    cluster = formed(seed)
    cluster.loss = loss
    clone = join_servers(cluster, start_copy(cluster, cluster.by_name["m0"]))
    cluster.run(120)
    assert not events_about(cluster, clone)


def test_a_clone_that_appeared_while_the_original_server_ran_is_not_accepted_while_that_server_restarts(
    seed: int,
) -> None:
    cluster = formed(seed)
    original = cluster.by_name["m0"]
    clone = join_servers(cluster, start_copy(cluster, original))
    cluster.run(0.5)
    original.running = False
    cluster.run(BEFORE_RECLAIM)
    assert not events_about(cluster, clone)


def test_the_clone_of_a_paused_server_is_not_accepted(seed: int) -> None:
    """If silence counted as a move despite an open connection, a clone would vote with a live server's ID."""
    cluster = formed(seed)
    original = cluster.by_name["m0"]
    cluster.pause("m0", 25)
    cluster.run(cluster.random.uniform(0, 10))
    clone = join_servers(cluster, start_copy(cluster, original))
    cluster.run(90)
    assert not events_about(cluster, clone) and knows(cluster.by_name["m1"], original)


@pytest.mark.parametrize(("servers", "with_original"), [(3, 2), (5, 2), (5, 3), (5, 4)])
def test_a_clone_is_not_accepted_by_servers_that_a_partition_separates_from_the_original(
    seed: int, servers: int, with_original: int
) -> None:
    """If silence at the old address counted as a move without witnesses, a clone would vote with a live server's ID."""
    cluster = formed(seed, servers)
    hosts = cluster.alive_hosts()
    clone = start_copy(cluster, hosts[0])
    cut(cluster, hosts[:with_original], [*hosts[with_original:], clone])
    join_servers(cluster, clone)
    cluster.run(BEFORE_RECLAIM)
    assert not events_about(cluster, clone)


def test_a_client_agent_that_is_cut_off_accepts_no_clone(seed: int) -> None:
    cluster = formed(seed, more=[client_tags("client", "dc1", 0)])
    *servers, client = cluster.alive_hosts()
    clone = start_copy(cluster, servers[0])
    cut(cluster, servers, [client, clone])
    cluster.join(clone, client)
    cluster.run(BEFORE_RECLAIM)
    assert not events_about(cluster, clone)


def test_one_server_that_reaches_the_original_keeps_the_clone_out(seed: int) -> None:
    cluster = formed(seed, 5)
    original, _, *others = cluster.alive_hosts()
    cut(cluster, [original], others)
    clone = join_servers(cluster, start_copy(cluster, original))
    cluster.run(60)
    assert not events_about(cluster, clone)


def test_neither_of_two_new_addresses_that_claim_one_crashed_server_is_accepted_within_20_seconds(seed: int) -> None:
    cluster = formed(seed)
    first = move(cluster, "m0")
    second = join_servers(cluster, start_copy(cluster, first, 101))
    cluster.run(20)
    assert not events_about(cluster, first) + events_about(cluster, second)


def test_a_servers_new_address_is_not_accepted_if_the_server_stops_right_after_its_move(seed: int) -> None:
    cluster = formed(seed)
    moved = move(cluster, "m0")
    cluster.run(3.5)
    moved.running = False
    cluster.run(20)
    assert not events_about(cluster, moved)


@pytest.mark.parametrize(("own_tags", "client_format"), [({"id": "other"}, "8"), ({"role": "node"}, "8"), ({}, "")])
def test_a_new_address_is_accepted_only_after_a_delay_if_node_id_or_role_changed_or_any_agent_runs_consul(
    seed: int, own_tags: dict[str, str], client_format: str
) -> None:
    cluster = formed(seed, more=[client_tags("client", "dc1", 0) | {"format": client_format}])
    moved = move(cluster, "m0", 100, **own_tags)
    cluster.run(25)
    assert not events_about(cluster, moved)
    settle(cluster, 120)


def test_a_move_is_accepted_if_the_dead_record_expires_during_the_probes(seed: int) -> None:
    cluster = formed(seed)
    cluster.crash("m0")
    cluster.run_until(lambda: len(cluster.dead_to("m0")) == 2, 20, "all know of the crash")
    cluster.run(LAN.gossip_to_the_dead_time - 2)
    join_servers(cluster, start_copy(cluster, cluster.by_name["m0"]))
    settle(cluster, 6)
