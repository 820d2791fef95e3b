"""The rules of ``pyconsul docker check`` against what real engines left in the store."""

import pytest

from compat.platforms.docker_engine import store
from pyconsul.docker.rules import find_damages
from pyconsul.docker.scan import Scan
from pyconsul.model.kv import KVEntry

FOUND = {
    "empty": [],
    "healthy": [],
    "host-killed": [],
    "half-deleted": ["Network prod_net was removed only halfway"],
    "count-too-high": ["Network prod_net has 0 endpoints, but Docker counts 1"],
    "half-created": ["2 keys without a network", "1 address pool without a network: 10.0.0.0/24"],
    "vxlan-id-unused": ["1 VXLAN id without a network: 256"],
}


@pytest.mark.parametrize("name", FOUND)
def test_docker_check_finds_exactly_the_known_corruption_in_each_recorded_store(name: str) -> None:
    values = store.saved_networks(name)
    look = Scan(store.NETWORKS, [KVEntry(key.encode(), value.encode(), 0, 1, 1) for key, value in values.items()])
    assert [damage.what for damage in find_damages(look, look)] == FOUND[name]
