"""What a server that founds a cluster asks others before."""

import logging
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.errors import RpcError
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.config import ServerConfig
from pyconsul.server.lifecycle.bootstrapper import Bootstrapper
from pyconsul.server.lifecycle.lineage import Lineage
from pyconsul.system.failures import reported_as
from pyconsul.system.tasks import Tasks

CONFIG = ServerConfig(
    node_name="s1", node_id="s1-id", datacenter="dc1", data_dir=Path("/data"), bind_address="10.0.0.1",
    advertise_address="10.0.0.1", rpc_hold_seconds=7.0, session_ttl_min_seconds=10.0,
    bootstrap=True, join=("10.0.0.2:8301", "[", "10.0.0.3"),
)  # fmt: skip


def work(peers: dict[str, list[str]]) -> Bootstrapper:
    """``peers``: what servers tell of theirs, by their addresses; the others do not answer."""

    async def ask(address: str) -> Lineage:
        if address not in peers:
            raise RpcError("nobody is there", False)
        return Lineage(address, peers[address], peers[address])

    pool: Any = SimpleNamespace(
        client=lambda address: SimpleNamespace(connection=None, invoke=lambda *arguments: ask(address)),
    )
    own = Configuration((Server("s1-id", "10.0.0.1:8300", True),))
    raft: Any = SimpleNamespace(core=SimpleNamespace(last_index=1, configuration=own))
    return Bootstrapper(CONFIG, raft, pool, lambda: None, Tasks(reported_as("a test")), logging.getLogger("test"))


@pytest.mark.parametrize(
    ("peers", "found"),
    [({}, False), ({"10.0.0.2:8300": []}, False), ({"10.0.0.3:8300": ["10.0.0.2:8300", "10.0.0.3:8300"]}, True)],
)
async def test_a_server_that_joins_a_cluster_does_not_bootstrap(peers: dict[str, list[str]], found: bool) -> None:
    assert await work(peers).cluster_exists() is found


async def test_an_existing_cluster_is_found_at_the_last_of_many_discovered_addresses() -> None:
    discovered = [f"10.0.1.{number}" for number in range(100)]
    assert await work({"10.0.1.99:8300": ["10.0.1.99:8300"]}).cluster_exists(discovered)
