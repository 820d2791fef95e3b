"""What may be done to the shared networks, and the texts for users of ``docker`` when it may not."""

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from pyconsul.docker.damage import RepairWrite
from pyconsul.docker_network.overlay import changes
from pyconsul.docker_network.overlay.changes import (
    Container,
    NameTakenError,
    NetworkInUseError,
    NotSharedError,
    Refused,
)
from pyconsul.docker_network.overlay.pools import free_address, free_subnet, free_vni
from pyconsul.docker_network.overlay.records import FIRST_VNI, LAST_VNI, ContainerEndpoint, Host, Network
from pyconsul.docker_network.overlay.view import HOSTS, NETWORKS, View
from pyconsul.errors import DecodeError
from pyconsul.model.kv import KVEntry

POOL = IPv4Network("10.77.0.0/16")
HOST = b'{"address": "192.0.2.1"}'


class Stored:
    """Values that change by transactions, as in the store."""

    def __init__(self) -> None:
        self.entries: dict[str, KVEntry] = {}
        self.index = 0
        self.last_vni = FIRST_VNI - 1

    @property
    def view(self) -> View:
        return View(list(self.entries.values()))

    def apply(self, transaction: Sequence[RepairWrite]) -> None:
        self.index += 1
        for change in transaction:
            before = self.entries.pop(change.key, None)
            assert change.index == (before.modify_index if before else 0)
            if change.after is not None:
                self.entries[change.key] = KVEntry(change.key.encode(), change.after, 0, self.index, self.index)

    def network(self, subnet: str = "", part: str = "", name: str = "prod") -> Network:
        self.last_vni += 1
        transaction, added = changes.add_network(self.view, "docker1", POOL, (subnet, part), self.last_vni)
        self.apply(transaction)
        return self.share(added.vni, name) if name else added

    def share(self, vni: int, name: str = "prod") -> Network:
        named = replace(self.view.networks[vni], name=name, labels={"team": "a"})
        self.apply(changes.share_network(self.view, named, {}))
        return self.view.networks[vni]

    def host(self, name: str, host: Host, session: str = "") -> None:
        self.entries[HOSTS + name] = KVEntry((HOSTS + name).encode(), msgspec.json.encode(host), 0, 1, 1, 0, session)

    def endpoint(self, vni: int, host: str = "docker1", wanted: str = "", is_ipv6: bool = False) -> str:
        transaction, address = changes.add_endpoint(self.view, vni, host, wanted, is_ipv6=is_ipv6)
        self.apply(transaction)
        return address


@pytest.fixture
def stored() -> Stored:
    return Stored()


def test_network_allocates_addresses_and_can_be_removed_only_once_it_has_no_endpoints(stored: Stored) -> None:
    network = stored.network()
    assert network == Network(FIRST_VNI, "10.77.0.0/24", "10.77.0.1", "docker1", "", "prod", False, {"team": "a"}, {})
    assert stored.endpoint(network.vni) == "10.77.0.2"
    assert stored.endpoint(network.vni, "docker2") == "10.77.0.3"
    with pytest.raises(NetworkInUseError, match="the network prod stays: it has containers on docker1, docker2"):
        changes.remove_network(stored.view, network.vni)
    for host, address in (("docker1", "10.77.0.2"), ("docker2", "10.77.0.3")):
        stored.apply(changes.update_endpoints(stored.view, network.vni, host, {address: None}))
    stored.apply(changes.remove_network(stored.view, network.vni))
    assert set(stored.entries) == {NETWORKS}
    assert changes.remove_network(stored.view, network.vni) == []
    with pytest.raises(Refused, match="removed on another host"):
        stored.endpoint(network.vni)


def test_adding_an_endpoint_conflicts_with_a_concurrent_network_removal(stored: Stored) -> None:
    vni = stored.network().vni
    removal = changes.remove_network(stored.view, vni)
    endpoint, _ = changes.add_endpoint(stored.view, vni, "docker2", "")
    assert {change.key for change in removal} & {change.key for change in endpoint}


def test_a_second_network_cannot_take_the_name_of_the_first(stored: Stored) -> None:
    first, second = stored.network(), stored.network(name="")
    assert first.subnet != second.subnet
    with pytest.raises(NotSharedError):
        stored.endpoint(second.vni)
    with pytest.raises(NameTakenError, match="docker1 has made another network prod"):
        changes.share_network(stored.view, replace(second, name="prod"), {})


@pytest.mark.parametrize(
    ("subnet", "part", "text"),
    [
        ("10.5.0.0/33", "", "10.5.0.0/33 is not a subnet"),
        ("10.5.0.0/31", "", "has no room"),
        ("10.77.0.0/16", "", "10.77.0.0/16 overlaps with 10.77.0.0/24 of the network prod"),
        ("10.5.0.0/24", "10.6.0.0/28", "the range 10.6.0.0/28 is not a part of 10.5.0.0/24"),
    ],
)
def test_an_invalid_subnet_is_refused(stored: Stored, subnet: str, part: str, text: str) -> None:
    stored.network()
    with pytest.raises(Refused, match=text):
        stored.network(subnet, part)


@pytest.mark.parametrize(
    ("address", "text"),
    [
        ("10.77.0.1", "is the gateway of prod"),
        ("10.77.0.0", "is no address for a host"),
        ("10.77.1.7", "is no address for a host"),
        ("ten", "is not an address"),
        ("10.77.0.9", "is in use on docker2"),
    ],
)
def test_an_invalid_endpoint_address_is_refused(stored: Stored, address: str, text: str) -> None:
    vni = stored.network().vni
    assert stored.endpoint(vni, "docker2", "10.77.0.9") == "10.77.0.9"
    with pytest.raises(Refused, match=text):
        stored.endpoint(vni, "docker1", address)


def test_containers_get_addresses_only_from_the_ip_range(stored: Stored) -> None:
    vni = stored.network("10.5.0.0/24", "10.5.0.0/30").vni
    assert [stored.endpoint(vni) for _ in range(2)] == ["10.5.0.2", "10.5.0.3"]
    with pytest.raises(Refused, match="all addresses of prod"):
        stored.endpoint(vni)
    assert stored.endpoint(vni, wanted="10.5.0.99") == "10.5.0.99"


def test_gateway_can_be_changed_only_before_the_network_is_named_and_shared(stored: Stored) -> None:
    vni = stored.network("10.5.0.0/24", name="").vni
    stored.apply(changes.set_gateway(stored.view, vni, "10.5.0.2"))
    stored.share(vni)
    assert stored.endpoint(vni) == "10.5.0.1"
    assert changes.set_gateway(stored.view, vni, "10.5.0.2") == []
    with pytest.raises(Refused, match=r"the gateway of prod is 10\.5\.0\.2"):
        changes.set_gateway(stored.view, vni, "10.5.0.3")


def test_ipv6_addresses_are_allocated_beside_ipv4_ones(stored: Stored) -> None:
    vni = stored.network(name="").vni
    subnet = changes.subnet6("FD00:5:0::/64", 1)
    stored.apply(changes.set_ipv6(stored.view, vni, subnet, "fd00:5::1"))
    stored.share(vni)
    assert changes.set_ipv6(stored.view, vni, "fd00:5::/64", "fd00:5::1") == []
    with pytest.raises(Refused, match="the network prod has fd00:5::/64, not fd00:6::/64"):
        changes.set_ipv6(stored.view, vni, "fd00:6::/64", "fd00:6::1")
    for number in (2, 3):
        assert stored.endpoint(vni) == f"10.77.0.{number}"
        assert stored.endpoint(vni, is_ipv6=True) == f"fd00:5::{number}"
    assert stored.view.endpoints[vni].containers() == 2
    with pytest.raises(Refused, match="fd00:5::1 is the gateway of prod"):
        stored.endpoint(vni, wanted="fd00:5::1", is_ipv6=True)
    with pytest.raises(Refused, match="fd00:5::2 is in use on docker1"):
        stored.endpoint(vni, wanted="fd00:5::2", is_ipv6=True)


def test_an_invalid_ipv6_subnet_is_refused(stored: Stored) -> None:
    first, other = (stored.network(name="").vni for _ in range(2))
    stored.apply(changes.set_ipv6(stored.view, first, "fd00:5::/64", "fd00:5::1"))
    with pytest.raises(Refused, match="fd00:5::/48 overlaps with fd00:5::/64 of the network that is being made"):
        changes.set_ipv6(stored.view, other, "fd00:5::/48", "fd00:5::1")
    with pytest.raises(Refused, match="fd00:7::1 is no address for a host in fd00:6::/64"):
        changes.set_ipv6(stored.view, other, "fd00:6::/64", "fd00:7::1")
    with pytest.raises(Refused, match="fd00:6::/127 has no room for a gateway and a container: use /126 or shorter"):
        changes.subnet6("fd00:6::/127", 1)
    assert changes.subnet6("", 1) != changes.subnet6("", 2)


def test_a_network_is_refused_when_the_pool_has_no_free_subnet(stored: Stored) -> None:
    stored.network("10.77.0.0/16")
    with pytest.raises(Refused, match=r"all subnets of 10\.77\.0\.0/16 are in use"):
        stored.network(name="other")


def test_a_host_changes_only_its_own_endpoints(stored: Stored) -> None:
    vni = stored.network().vni
    mine, other = stored.endpoint(vni, "docker1"), stored.endpoint(vni, "docker2")
    stored.apply(changes.update_endpoints(stored.view, vni, "docker1", {mine: Container("c1", ["web"]), other: None}))
    endpoints = stored.view.endpoints[vni].by_address
    assert {address: endpoint.names for address, endpoint in endpoints.items()} == {mine: ["web"], other: []}
    assert (
        changes.update_endpoints(stored.view, vni, "docker1", {mine: Container("c1", ["web"]), "10.77.0.99": None})
        == []
    )


def test_forgetting_a_host_asks_for_a_token_if_no_host_is_listed() -> None:
    with pytest.raises(Refused, match="give this command a token"):
        changes.forget_host(View(()), "docker1")


def test_forgetting_a_dead_host_removes_its_record_and_endpoints(stored: Stored) -> None:
    vni = stored.network().vni
    stored.endpoint(vni, "docker1")
    stored.endpoint(vni, "docker2")
    for number in (1, 2):
        stored.entries[f"{HOSTS}docker{number}"] = KVEntry(b"%sdocker%d" % (HOSTS.encode(), number), HOST, 0, 1, 1)
    stored.apply(changes.forget_host(stored.view, "docker1"))
    assert set(stored.view.hosts) == {"docker2"}
    assert {endpoint.host for endpoint in stored.view.endpoints[vni].by_address.values()} == {"docker2"}
    with pytest.raises(Refused, match="There is no host docker1"):
        changes.forget_host(stored.view, "docker1")
    stored.entries[f"{HOSTS}docker2"] = KVEntry(f"{HOSTS}docker2".encode(), HOST, 0, 1, 1, 0, "session")
    with pytest.raises(Refused, match="docker2 is alive"):
        changes.forget_host(stored.view, "docker2")


def test_forgetting_a_reachable_host_is_refused_unless_a_new_host_has_taken_its_address(stored: Stored) -> None:
    stored.host("docker1", Host("192.0.2.1", reaches=["docker2"]), "session")
    stored.host("docker2", Host("192.0.2.2"))
    with pytest.raises(Refused, match="docker2 is alive: other hosts reach it"):
        changes.forget_host(stored.view, "docker2")
    stored.host("renamed", Host("192.0.2.2"), "other session")
    stored.apply(changes.forget_host(stored.view, "docker2"))
    assert set(stored.view.hosts) == {"docker1", "renamed"}


def test_forgetting_a_reachable_host_without_a_session_removes_its_key_but_keeps_its_addresses(stored: Stored) -> None:
    vni = stored.network().vni
    address = stored.endpoint(vni, "docker2")
    stored.host("docker1", Host("192.0.2.1", "key 1", reaches=["docker2"]), "session")
    stored.host("docker2", Host("192.0.2.2", "key 2"))
    stored.apply(changes.forget_host(stored.view, "docker2"))
    assert stored.view.peers("192.0.2.1") == {"192.0.2.2": ""}
    assert stored.view.addresses(vni)[address].host == "docker2"
    with pytest.raises(Refused, match="docker1 is alive"):
        changes.forget_host(stored.view, "docker1")


def test_subnet_kept_by_a_host_for_stopped_containers_is_allocated_last(stored: Stored) -> None:
    stored.host("docker2", Host("192.0.2.2", kept_subnets=["10.77.0.0/24"]))
    assert stored.network().subnet == "10.77.1.0/24"
    _, last = changes.add_network(stored.view, "docker1", IPv4Network("10.77.0.0/23"), ("", ""), LAST_VNI)
    assert last.subnet == "10.77.0.0/24"


def test_a_preferred_address_is_taken_only_if_it_is_free_and_in_the_ip_range(stored: Stored) -> None:
    vni = stored.network("10.5.0.0/24", "10.5.0.0/25").vni
    stored.endpoint(vni, "docker2", "10.5.0.9")
    preferred = ["10.5.0.9", "10.5.0.200", "fd00::7", "10.5.0.8", "10.5.0.7"]
    assert changes.add_endpoint(stored.view, vni, "docker1", "", ["10.5.0.8"], preferred=preferred)[1] == "10.5.0.7"
    assert changes.add_endpoint(stored.view, vni, "docker1", "", preferred=preferred[:3])[1] == "10.5.0.2"


def test_deleted_network_with_containers_is_restored_over_an_overlapping_empty_network(stored: Stored) -> None:
    lost = stored.network()
    stored.apply(changes.remove_network(stored.view, lost.vni))
    running = {"10.77.0.9": ContainerEndpoint("docker1", "c1", ["web"])}
    other = stored.network(name="other")
    with pytest.raises(Refused, match=r"10\.77\.0\.0/24 overlaps with 10\.77\.0\.0/24 of the network other"):
        changes.share_network(stored.view, lost, {})
    stored.apply(changes.share_network(stored.view, lost, running))
    assert stored.view.networks == {lost.vni: lost}
    assert stored.view.endpoints[lost.vni].by_address == running
    with pytest.raises(Refused, match=r"another network prod .* has containers too: web on docker1\."):
        changes.share_network(stored.view, other, running)


def test_all_zero_subnet_allocates_a_free_subnet_of_that_prefix_length(stored: Stored) -> None:
    def reserve(wanted, vni):
        change, added = changes.add_network(stored.view, "docker1", IPv4Network("10.77.0.0/16"), (wanted, ""), vni)
        stored.apply(change)
        return added.subnet

    found = [reserve(f"0.0.0.0/{bits}", vni) for vni, bits in enumerate((26, 0, 26, 22), 1)]
    assert found == ["10.77.0.0/26", "10.77.1.0/24", "10.77.0.64/26", "10.77.4.0/22"]
    for bits, refusal in ((8, "no subnet as large as /8"), (31, "no room for a gateway")):
        with pytest.raises(Refused, match=refusal):
            reserve(f"0.0.0.0/{bits}", 9)
    assert [changes.subnet6(f"::/{bits}", 0x123) for bits in (64, 80)] == ["fd00:0:0:123::/64", "fd00:0:0:123::/80"]


def test_the_ipv6_subnet_of_another_network_can_be_neither_reserved_nor_shared(stored: Stored) -> None:
    ipv6 = {"subnet6": "fd00:5::/64", "gateway6": "fd00:5::1"}
    owner = replace(stored.network(), **ipv6)
    stored.apply([stored.view.with_networks([owner])])
    change, reserved = changes.add_network(stored.view, "docker2", IPv4Network("10.77.0.0/16"), ("", ""), 9)
    stored.apply(change)
    with pytest.raises(Refused, match="overlaps"):
        changes.set_ipv6(stored.view, reserved.vni, *ipv6.values())
    with pytest.raises(Refused, match="overlaps"):
        changes.share_network(stored.view, replace(reserved, name="other", **ipv6), {})


def test_undecodable_kv_value_raises_an_error_that_names_its_key() -> None:
    with pytest.raises(DecodeError, match="the key docker-network/networks holds something else"):
        View([KVEntry(NETWORKS.encode(), b"{", 0, 1, 1)])


SUBNETS = st.tuples(st.integers(0, 255), st.integers(24, 28)).map(
    lambda pair: IPv4Network((int(IPv4Address("10.77.0.0")) + pair[0] * 16, pair[1]), strict=False)
)


@given(st.sets(SUBNETS), st.integers(24, 28))
def test_free_subnet_returns_the_lowest_subnet_that_overlaps_no_taken_one(taken: set[IPv4Network], bits: int) -> None:
    pool = IPv4Network("10.77.0.0/20")
    found = free_subnet(pool, bits, taken)
    free = [part for part in pool.subnets(new_prefix=bits) if not any(part.overlaps(one) for one in taken)]
    assert found == min(free, default=None)


@given(st.sets(st.integers(0, 15)), st.integers(0, 15) | st.none())
def test_next_free_address_follows_the_last_allocated_and_wraps_around(taken: set[int], last: int | None) -> None:
    part = IPv4Network("10.5.0.16/28")
    found = free_address(part, {str(part[number]) for number in taken}, "" if last is None else str(part[last]))
    order = [*range((last + 1) if last is not None else 0, 16), *range(16)]
    assert found == next((str(part[number]) for number in order if number not in taken), None)


@given(st.integers(0, 2**56 - 1))
def test_allocated_vni_is_in_range_and_not_already_taken(random: int) -> None:
    first = free_vni(random, ())
    assert FIRST_VNI <= first <= LAST_VNI
    assert FIRST_VNI <= free_vni(random, {first}) != first
