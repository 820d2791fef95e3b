"""Agents that the tests of a module share."""

from collections.abc import Iterator

import pytest

from tests.kit.processes import AgentProcess, Cluster, whole_cluster
from tests.kit.processes_cluster import three_servers
from tests.kit.processes_forking import forked_agents

__all__ = ["forked_agents", "three_servers"]

AS_RECORDED = ["-hcl", "connect { enabled = false }"]


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One server, configured as Consul was for the recordings."""
    with whole_cluster(tmp_path_factory.mktemp("server"), 1, AS_RECORDED) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def shared_servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three of them."""
    with whole_cluster(tmp_path_factory.mktemp("servers"), 3, AS_RECORDED) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def real_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """A lone server; sessions of one second are allowed, as libkv's own tests need it."""
    folder = tmp_path_factory.mktemp("server")
    config = folder / "short-sessions.json"
    config.write_text('{"session_ttl_min": "1s"}')
    with whole_cluster(folder, 1, ["-config-file", str(config)]) as cluster:
        yield cluster.agents[0]
