"""The endpoints of this host's containers, between Docker's calls."""

import pytest

from pyconsul.docker_network.overlay.allocations import Allocations
from pyconsul.docker_network.overlay.changes import PluginRestartedError
from pyconsul.docker_network.overlay.local_endpoints import LocalEndpoints

FRONT, FRONT6, BACK = (1, "10.77.0.2"), (1, "fd00::2"), (2, "10.77.1.2")


@pytest.fixture
def allocations():
    return Allocations()


@pytest.fixture
def endpoints(allocations):
    return LocalEndpoints(allocations)


def allocate(allocations, *addresses):
    for address in addresses:
        allocations.add(address)
        allocations.commit(address)
    return addresses


def test_each_endpoint_of_a_sandbox_gets_the_longest_prefix_that_is_free_there(endpoints):
    assert endpoints.join("front", "web", ()) == 32
    assert endpoints.join("back", "web", {31}) == 30
    assert endpoints.join("other", "db", ()) == 32
    endpoints.delete("front")
    assert endpoints.join("third", "web", ()) == 32


def test_a_container_is_in_a_network_from_the_join_until_the_endpoint_is_deleted(allocations, endpoints):
    endpoints.create("front", allocate(allocations, FRONT, FRONT6))
    endpoints.create("back", allocate(allocations, BACK))
    assert endpoints.joined_networks(FRONT) == set()
    for name in ("front", "back"):
        endpoints.join(name, "web", ())
    assert endpoints.joined_networks(FRONT6) == {1, 2}
    endpoints.delete("back")
    assert (endpoints.joined_networks(FRONT), endpoints.joined_networks(BACK)) == ({1}, set())
    assert allocations.is_attached(FRONT) and not allocations.is_attached(BACK)


def test_a_reused_address_does_not_inherit_the_networks_of_an_endpoint_that_was_never_deleted(allocations, endpoints):
    for name, address, sandbox in (("front", FRONT, "crashed"), ("back", BACK, "crashed"), ("new", FRONT, "next")):
        endpoints.create(name, allocate(allocations, address))
        endpoints.join(name, sandbox, ())
    assert endpoints.joined_networks(FRONT) == {1}


def test_deleting_a_refused_endpoint_detaches_its_own_address_and_not_that_of_another(allocations, endpoints):
    endpoints.create("first", allocate(allocations, FRONT6))
    with pytest.raises(PluginRestartedError):
        endpoints.create("second", [*allocate(allocations, FRONT), FRONT6])
    endpoints.delete("second")
    assert allocations.is_attached(FRONT6) and not allocations.is_attached(FRONT)
