"""The tutorial of Docker's cluster store, word for word with ``pyconsul``, on loopback and in network namespaces."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import AddressBlock, closing_agents, wait_for
from tests.support import netns, tutorial
from tests.support.tutorial import NODES, Host

FLAGS = "3304740253564472344"


@pytest.fixture
def loopback_hosts(tmp_path: Path) -> Iterator[list[Host]]:
    with AddressBlock() as block:
        hosts = []
        for number, name in enumerate(NODES, 1):
            address = block.address(number)
            hosts.append(
                Host(name, address, (), address, tutorial.tutorial_agent(name, address, address, tmp_path, ()))
            )
        with closing_agents([host.agent for host in hosts]):
            yield hosts


@pytest.fixture
def namespace_hosts(tmp_path: Path) -> Iterator[list[Host]]:
    reason = netns.reason_against()
    if reason:
        pytest.skip(reason)
    with tutorial.hosts_in_namespaces(tmp_path) as hosts:
        yield hosts


def register_as_dockerd_does(host: Host) -> None:
    """What an engine leaves in the store: its folder and its own key, written through the server of its host."""
    host.succeed("kv", "put", f"-flags={FLAGS}", "docker/nodes")
    host.succeed("kv", "put", f"-flags={FLAGS}", f"docker/nodes/{host.address}:2375", f"{host.address}:2375")


def play_tutorial(hosts: list[Host]) -> None:
    tutorial.start_and_join(hosts)
    for host in hosts:
        wait_for(f"{host.name} sees a leader", host.leader)
        wait_for(f"{host.name} accepts a write", lambda host=host: host.pyconsul("kv", "put", "ready").returncode == 0)  # type: ignore[misc]
    for host in hosts:
        register_as_dockerd_does(host)
        for other in hosts:
            assert other.read(f"docker/nodes/{host.address}:2375") == f"{host.address}:2375"

    peers = hosts[0].succeed("operator", "raft", "list-peers")
    wait_for("all three vote", lambda: tutorial.all_vote(hosts[0]))
    assert all(f"{host.address}:8300" in peers for host in hosts)


def survive_the_leader(hosts: list[Host]) -> None:
    name = hosts[0].leader()
    leader = next(host for host in hosts if host.name == name)
    left = [host for host in hosts if host is not leader]
    leader.agent.kill9()
    for number, host in enumerate(left):
        written = wait_for(
            f"{host.name} accepts a write without {name}",
            lambda host=host, number=number: host.pyconsul("kv", "put", f"after/{number}", "x").returncode == 0,  # type: ignore[misc]
        )
        assert written
    for host in left:
        assert [host.read(f"after/{number}") for number in range(len(left))] == ["x", "x"]
        wait_for(
            f"{host.name} shows {name} failed",
            lambda host=host: tutorial.members_table(host)[1 + NODES.index(name)][2] == "failed",  # type: ignore[misc]
        )
        assert host.read(f"docker/nodes/{leader.address}:2375") == f"{leader.address}:2375"


def survive_a_restart_of_all(hosts: list[Host]) -> None:
    before = sorted(f"docker/nodes/{host.address}:2375:{host.address}:2375" for host in hosts)
    for host in hosts:
        if host.agent.running:
            host.agent.terminate()
    for host in hosts:
        tutorial.start(host)
    for host in hosts:
        wait_for(f"{host.name} has a leader again", host.leader)
        wait_for(f"{host.name} shows three alive servers again", lambda host=host: tutorial.all_alive(host))  # type: ignore[misc]
        found = host.succeed("kv", "get", "-recurse", "docker/nodes/").splitlines()
        assert found == before
        assert host.read("after/0") == "x"
        assert f"Flags            {FLAGS}" in host.succeed("kv", "get", "-detailed", "docker/nodes")


@pytest.mark.gate
def test_the_tutorial_cluster_on_loopback_survives_leader_loss_and_a_full_restart(loopback_hosts: list[Host]) -> None:
    play_tutorial(loopback_hosts)
    survive_the_leader(loopback_hosts)
    survive_a_restart_of_all(loopback_hosts)


@pytest.mark.slow
def test_the_tutorial_cluster_in_namespaces_survives_leader_loss_and_a_full_restart(
    namespace_hosts: list[Host],
) -> None:
    play_tutorial(namespace_hosts)
    survive_the_leader(namespace_hosts)
    survive_a_restart_of_all(namespace_hosts)


def test_network_namespaces_of_the_test_hosts_are_removed_after_an_exception() -> None:
    reason = netns.reason_against()
    if reason:
        pytest.skip(reason)
    with pytest.raises(ZeroDivisionError), netns.three_hosts() as hosts:
        reached = subprocess.run(
            [*netns.in_namespace(hosts[0]), "ip", "neigh", "show"], capture_output=True, check=False, timeout=10
        )
        assert reached.returncode == 0
        raise ZeroDivisionError
    assert not any(name in netns.run_ip("netns", "list") for name in hosts)
