"""Client agents that have no live server use ``retry_join`` again. A leave ends the joins of any agent."""

import os
import signal
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api, sees, wait_for, whole_cluster

pytestmark = pytest.mark.slow


def known_servers(client: AgentProcess) -> int:
    return int(client.request("GET", "/v1/agent/self").json()["Stats"]["consul"]["known_servers"])


def client_joining(cluster: Cluster, number: int, entry: str, *flags: str) -> AgentProcess:
    client = cluster.new_client(number, flags)
    client.arguments[client.arguments.index("-retry-join") + 1] = entry
    client.start()
    return client


def test_all_client_agents_return_to_the_only_server_after_it_has_left(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, ["-hcl=leave_on_terminate = true"]) as cluster:
        [server] = cluster.agents
        finder = cluster.start_client(2)
        told = client_joining(cluster, 3, finder.address)  # only gossip can tell it
        wait_for("both know the server", lambda: known_servers(finder) and known_servers(told))
        server.terminate()
        wait_for("both have lost it", lambda: not known_servers(finder) and not known_servers(told))
        server.start()
        wait_for("both know it again", lambda: known_servers(finder) and known_servers(told))
        told.kv_put("a", b"1")


def test_a_client_agent_finds_a_replacement_server_through_retry_join(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, failover=True) as cluster:
        [old], new = cluster.agents, cluster.add(cluster.new_agent(2))
        (listed := tmp_path / "servers").write_text(old.address)
        client = client_joining(cluster, 3, f"exec=cat {listed}", "-retry-max=1")
        wait_for("it knows the server", lambda: known_servers(client))
        old.kill9()
        listed.write_text(new.address)
        new.start()
        wait_for("it has found the new server", lambda: sees(new, {new.name, client.name}), 60)
        wait_for("it has read that server's reply", lambda: known_servers(client))
        client.kv_put("a", b"1")


def test_retry_max_ends_only_a_client_agent_that_has_never_joined(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1) as cluster:
        [server], nobody = cluster.agents, cluster.block.address(9)
        joined = client_joining(cluster, 2, nobody, "-retry-max=2")
        call_api(joined, "PUT", f"/v1/agent/join/{server.address}")
        assert client_joining(cluster, 3, nobody, "-retry-max=2").wait_exit() == 1
        joined.kv_put("a", b"1")

        wait_for(
            "it remembers the server", lambda: server.name in (joined.data_dir / "serf/local.snapshot").read_text()
        )
        joined.kill9()
        joined.start()
        assert client_joining(cluster, 4, nobody, "-retry-max=2").wait_exit() == 1
        joined.kv_put("a", b"2")


def test_a_leaving_client_agent_cancels_its_running_retry_join(tmp_path: Path) -> None:
    os.mkfifo(fifo := tmp_path / "held")
    with Cluster(tmp_path, 1) as cluster:
        # With another member, a leave takes seconds.
        peer = client_joining(cluster, 2, cluster.block.address(9))
        client = client_joining(cluster, 3, f"exec=sh -c 'sleep 600 > {fifo}; :'", "-hcl=leave_on_terminate = true")
        call_api(client, "PUT", f"/v1/agent/join/{peer.address}")
        with fifo.open() as held:
            client.signal(signal.SIGTERM)
            assert held.read() == ""  # its writer is gone
        assert client.request("GET", "/v1/agent/self").status == 200


def test_a_leaving_server_cancels_its_running_retry_join(tmp_path: Path) -> None:
    """A join undid the leave: the server failed instead, and kept its vote."""
    os.mkfifo(fifo := tmp_path / "held")
    flags = [
        f"-retry-join=exec=sh -c 'sleep 600 > {fifo}; :'",
        "-hcl=leave_on_terminate = true",
        '-hcl=performance { leave_drain_time = "10s" }',
    ]
    with Cluster(tmp_path, 1, flags, expect=2) as cluster:
        [server] = cluster.agents
        server.start()
        with fifo.open() as held:
            server.signal(signal.SIGTERM)
            assert held.read() == ""  # its writer is gone
        assert server.request("GET", "/v1/agent/self").status == 200
