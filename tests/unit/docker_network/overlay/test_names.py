"""What a name means depends on who asks."""

import msgspec
import pytest
from msgspec.structs import replace

from pyconsul.docker_network.overlay.allocations import Allocations
from pyconsul.docker_network.overlay.local_endpoints import LocalEndpoints
from pyconsul.docker_network.overlay.names import Directory
from pyconsul.docker_network.overlay.records import ContainerEndpoint, Endpoints, Host, Network, Networks
from pyconsul.docker_network.overlay.view import ENDPOINTS, HOSTS, NETWORKS, View
from pyconsul.model.kv import KVEntry

PROD = {
    "10.77.0.2": ContainerEndpoint("docker1", "aaa", ["web", "www"]),
    "10.77.0.3": ContainerEndpoint("docker2", "bbb", ["bbb", "db", "www"]),
    "10.77.0.4": ContainerEndpoint("docker3", "ccc", ["lost"]),
    "10.77.0.5": ContainerEndpoint("docker1"),
}
TEST = {
    "10.77.1.2": ContainerEndpoint("docker2", "bbb", ["db"]),
    "10.77.1.3": ContainerEndpoint("docker1", "ddd", ["web"]),
}
NETWORK = Network(1, "10.77.0.0/24", "10.77.0.1", "docker1", name="Prod_net")


def view(network=NETWORK, prod=PROD, index=1) -> View:
    values: dict[str, object] = {
        NETWORKS: Networks([network, Network(2, "10.77.1.0/24", "10.77.1.1", "docker1", name="test")]),
        f"{ENDPOINTS}1": Endpoints("", prod),
        f"{ENDPOINTS}2": Endpoints("", TEST),
        **{f"{HOSTS}docker{number}": Host(f"192.0.2.{number}") for number in (1, 2, 3)},
    }
    sessions = {f"{HOSTS}docker1": "s1", f"{HOSTS}docker2": "s2"}
    return View(
        KVEntry(key.encode(), msgspec.json.encode(value), 0, 1, index, 0, sessions.get(key, ""))
        for key, value in values.items()
    )


def directory(*answering: str, local=None, priorities=None) -> Directory:
    return Directory(answering.__contains__, view(), local or LocalEndpoints(Allocations()), priorities or {})


def find(vni: int, asker: str, name: str) -> list[str] | None:
    return directory().find_addresses(vni, asker, name)


def test_a_container_resolves_the_names_in_its_own_network() -> None:
    assert find(1, "10.77.0.2", "DB") == ["10.77.0.3"]
    assert find(1, "10.77.0.2", "www") == ["10.77.0.2", "10.77.0.3"]
    assert find(1, "10.77.0.2", "db.prod_net") == ["10.77.0.3"]
    assert find(1, "10.77.0.2", "db.test") is None
    assert find(1, "10.77.0.2", "example.com") is None


def test_name_that_exists_in_two_of_a_containers_networks_resolves_in_the_first_network() -> None:
    assert find(1, "10.77.0.3", "web") == find(2, "10.77.1.2", "web") == ["10.77.0.2"]
    assert find(1, "10.77.0.3", "web.test") == ["10.77.1.3"]


def test_name_lookup_prefers_higher_gateway_priority_then_non_internal_networks() -> None:
    found = directory()
    found.view = view(replace(NETWORK, internal=True))
    assert found.find_addresses(1, "10.77.0.3", "web") == ["10.77.1.3"]
    found = directory(priorities={("Prod_net", "bbb"): 1})
    found.view = view(replace(NETWORK, internal=True))
    assert found.find_addresses(1, "10.77.0.3", "web") == ["10.77.0.2"]


def test_stale_name_stops_resolving_when_a_peer_reports_a_newer_owner_of_its_address() -> None:
    old, other = directory(), directory()
    for index, expected in ((1, ["10.77.0.3"]), (2, None)):
        other.view = view(prod={"10.77.0.3": ContainerEndpoint("docker2", "eee", ["stranger", "www"])}, index=index)
        old.correct(other.holders("docker2"))
        assert old.find_addresses(1, "10.77.0.2", "db") == expected
    assert old.find_name(1, "10.77.0.2", "10.77.0.3") is None
    assert old.find_addresses(1, "10.77.0.2", "www") == ["10.77.0.2", "10.77.0.3"]
    assert old.find_addresses(1, "10.77.0.2", "stranger") is None
    old.view = view()
    assert old.find_addresses(1, "10.77.0.2", "db") == ["10.77.0.3"]


def test_containers_of_dead_hosts_are_not_found() -> None:
    assert find(1, "10.77.0.2", "lost") is None


def test_containers_of_a_host_without_a_session_are_found_while_it_answers_pings() -> None:
    assert directory("192.0.2.3").find_addresses(1, "10.77.0.2", "lost") == ["10.77.0.4"]


def test_host_that_is_shut_out_of_encrypted_networks_has_no_names_there_although_it_answers_pings() -> None:
    found = directory("192.0.2.3")
    found.view = view(replace(NETWORK, options={"encrypted": "true"}))
    assert (found.find_addresses(1, "10.77.0.2", "lost"), found.find_name(1, "10.77.0.2", "10.77.0.4")) == (None, None)
    with_key = KVEntry(f"{HOSTS}docker3".encode(), msgspec.json.encode(Host("192.0.2.3", "key")), 0, 2, 2)
    found.view = View([*found.view.entries(), with_key])
    assert found.find_addresses(1, "10.77.0.2", "lost") == ["10.77.0.4"]


def test_containers_of_a_host_whose_address_a_new_host_has_taken_do_not_resolve() -> None:
    found = directory("192.0.2.3")
    successor = KVEntry(f"{HOSTS}new".encode(), msgspec.json.encode(Host("192.0.2.3")), 0, 2, 2)
    found.view = View([successor, *view().entries()])
    assert found.find_addresses(1, "10.77.0.2", "lost") is None


def test_a_starting_container_finds_the_names_of_all_networks_that_its_sandbox_has_joined() -> None:
    allocations = Allocations()
    local = LocalEndpoints(allocations)
    sandboxes = {(1, "10.77.0.5"): "starting", (2, "10.77.1.9"): "starting", (1, "10.77.0.6"): "other"}
    for address, sandbox in sandboxes.items():
        allocations.add(address)
        allocations.commit(address)
        local.create(str(address), [address])
        local.join(str(address), sandbox, ())
    found = directory(local=local)
    assert found.find_addresses(1, "10.77.0.5", "web.test") == ["10.77.1.3"]
    assert found.find_addresses(1, "10.77.0.6", "web.test") is None
    assert found.is_undecided(1, "10.77.0.5", "Web")
    for client, name in (("10.77.0.5", "db"), ("10.77.0.5", "www"), ("10.77.0.6", "web"), ("10.77.0.3", "web")):
        assert not found.is_undecided(1, client, name)


def test_a_reverse_lookup_gives_name_and_network_of_a_live_container_in_the_networks_of_the_client() -> None:
    find_name = directory().find_name
    assert find_name(1, "10.77.0.3", "10.77.1.3") == "web.test"
    assert find_name(1, "10.77.0.2", "10.77.0.3") == "db.Prod_net"  # an older plugin has sorted the ID first
    for unknown in ("10.77.1.3", "10.77.0.4", "10.77.0.5", "192.0.2.1"):
        assert find_name(1, "10.77.0.2", unknown) is None


def test_container_not_yet_registered_can_resolve_names_in_its_network() -> None:
    assert find(1, "10.77.0.5", "db") == find(1, "10.77.0.99", "db") == ["10.77.0.3"]
    assert find(3, "10.77.0.2", "db") is None


@pytest.mark.parametrize("name", ["tasks.www", "Tasks.WWW", "tasks.www.prod_net"])
def test_the_prefix_tasks_lists_the_replicas_of_a_name_on_all_hosts(name):
    assert find(1, "10.77.0.2", name) == ["10.77.0.2", "10.77.0.3"]


@pytest.mark.parametrize("name", ["tasks.", "tasks.lost", "tasks.tasks.www", "tasks.web.test", "tasks.example.com"])
def test_the_prefix_tasks_finds_no_dead_host_no_foreign_network_and_no_alias_with_a_dot(name):
    prod = PROD | {"10.77.0.6": ContainerEndpoint("docker1", "eee", ["proxy", "example.com"])}
    names = Directory(lambda _: False, view(prod=prod), LocalEndpoints(Allocations()), {})
    assert names.find_addresses(1, "10.77.0.2", "example.com") == ["10.77.0.6"]
    assert names.find_addresses(1, "10.77.0.2", name) is None
