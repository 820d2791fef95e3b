"""Clusters of processes that hold on a busy machine: patient with a starved server, and synced before a test begins."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyconsul.testing import isolation, processes
from pyconsul.testing.processes import HTTP_PORT, PYCONSUL, AgentProcess, wait_for

PATIENT_RAFT = ("-hcl", "performance { raft_multiplier = 3 }")
"""A server may be without a processor for 2 s, and neither lose its leadership nor count as sick."""


def synced_nodes(agent: AgentProcess) -> set[str]:
    """Returns the names of the nodes whose own agents have synced their metadata to the catalog."""
    response = agent.request("GET", "/v1/catalog/nodes")
    assert response.status == 200, f"catalog at {agent.name}: {response}"
    # Only the node's own agent sets both keys. A pyconsul leader sets just the first, and a Consul leader just the
    # second.
    own = {"consul-network-segment", "consul-version"}
    return {node["Node"] for node in response.json() if own <= set(node["Meta"] or ())}


class Cluster(processes.Cluster):
    """``failover``: elections or sick servers are the test's subject, so Raft has the product's default timings."""

    def __init__(
        self,
        folder: Path,
        size: int = 3,
        extra: Sequence[str] = (),
        expect: int | None = None,
        token: str = "",
        *,
        failover: bool = False,
    ) -> None:
        timings = PATIENT_RAFT if size > 1 and not failover else ()
        super().__init__(folder, size, [*timings, *extra], expect, token)

    def start(self) -> None:
        """Also waits for each server's first sync, which would change its node and the indexes during the test."""
        super().start()
        for agent in self.agents:
            self._wait_until_synced(agent)

    def start_client(self, number: int, extra: Sequence[str] = (), name: str = "") -> AgentProcess:
        """A new client agent that has joined, knows the leader, can have sessions, and has synced its node."""
        client = self.new_client(number, extra, name)
        client.start()
        client.wait_for_leader()  # a server may register it before it has read the reply to its join
        wait_for(f"{client.name} is registered as alive", lambda: client.name in client.healthy_nodes())
        self._wait_until_synced(client)
        return client

    def _wait_until_synced(self, agent: AgentProcess) -> None:
        """Not for an agent that never shows it: one of an early release, or one without an agent token."""
        may_sync = not self.token or any(f'agent = "{self.token}"' in str(each) for each in agent.arguments)
        if may_sync and agent.command == [*PYCONSUL, "agent"]:
            wait_for(f"{agent.name} has synced its node", lambda: agent.name in synced_nodes(agent))


@contextmanager
def whole_cluster(
    folder: Path, size: int = 3, extra: Sequence[str] = (), token: str = "", *, failover: bool = False
) -> Iterator[Cluster]:
    """A started ``Cluster``. Unless the block raised, no log may hold a traceback."""
    with Cluster(folder, size, extra, token=token, failover=failover) as cluster:
        cluster.start()
        yield cluster
    cluster.assert_no_tracebacks()


def _for_commands(fixture: str, folder: Path, size: int, *, failover: bool = False) -> Iterator[Cluster]:
    """``CONSUL_HTTP_ADDR`` names its first server."""
    with (
        whole_cluster(folder, size, failover=failover) as cluster,
        isolation.serving(fixture, f"{cluster.agents[0].address}:{HTTP_PORT}"),
    ):
        yield cluster


@pytest.fixture
def one_server(tmp_path: Path) -> Iterator[Cluster]:
    yield from _for_commands("one_server", tmp_path, 1)


@pytest.fixture
def three_servers(tmp_path: Path) -> Iterator[Cluster]:
    """For a test that stops some of them."""
    yield from _for_commands("three_servers", tmp_path, 3, failover=True)


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    yield from _for_commands("shared_server", tmp_path_factory.mktemp("server"), 1)


@pytest.fixture(scope="module")
def shared_servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    yield from _for_commands("shared_servers", tmp_path_factory.mktemp("servers"), 3)
