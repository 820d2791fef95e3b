"""Two datacenters: their servers know each other, and each is asked through the other, over TLS."""

import json
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import dns.message
import dns.query
import pytest

from pyconsul.gossip.member import ALIVE, LEFT
from tests.kit.processes import (
    AgentProcess,
    Cluster,
    command_output,
    create_certificates,
    run_command,
    wait_for,
    wan_members,
    whole_cluster,
)

SETTINGS = (
    "-hcl", "disable_remote_exec = false", "-hcl", 'gossip_wan { probe_interval = "200ms" gossip_interval = "100ms" }'
)  # fmt: skip
"""A first probe tells how far a server is."""
TLS = """
encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
tls {{ internal_rpc {{
  ca_file = "{folder}/consul-agent-ca.pem"
  cert_file = "{folder}/{dc}-server-consul-0.pem"
  key_file = "{folder}/{dc}-server-consul-0-key.pem"
  verify_incoming = true
  verify_outgoing = true
  verify_server_hostname = true
}} }}
"""


def secured(folder: Path, datacenter: str) -> list[str]:
    """Flags with which agents of a datacenter trust each other, and those of others with the same authority."""
    create_certificates(folder, f"-server -dc={datacenter}")
    return [*SETTINGS, "-datacenter", datacenter, "-hcl", TLS.format(folder=folder, dc=datacenter)]


def datacenters(agent: AgentProcess) -> list[str]:
    found: list[str] = agent.request("GET", "/v1/catalog/datacenters").json()
    return found


def places(agent: AgentProcess) -> set[str]:
    found = agent.request("GET", "/v1/coordinate/datacenters").json()
    return {f"{server['Node']}.{each['Datacenter']}" for each in found for server in each["Coordinates"]}


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, Cluster]]:
    """dc1 has a server and a client agent, dc2 two servers, of which one has joined dc1."""
    first, second = tmp_path_factory.mktemp("dc1"), tmp_path_factory.mktemp("dc2")
    keys = tmp_path_factory.mktemp("keys")
    with whole_cluster(first, 1, secured(keys, "dc1")) as dc1, whole_cluster(second, 2, secured(keys, "dc2")) as dc2:
        dc1.start_client(9)
        done = run_command("join", "-wan", dc1.agents[0].address, address=dc2.agents[0].address)
        assert done.returncode == 0, done
        names = {"docker1.dc1", "docker1.dc2", "docker2.dc2"}
        for agent in (*dc1.agents, *dc2.agents):
            wait_for(
                "all servers know each other", lambda agent=agent: wan_members(agent) == dict.fromkeys(names, ALIVE)
            )
        dc1.clients[0].wait_for_leader()
        yield dc1, dc2


@pytest.fixture
def near(both: tuple[Cluster, Cluster]) -> AgentProcess:
    return both[0].agents[0]


@pytest.fixture
def client(both: tuple[Cluster, Cluster]) -> AgentProcess:
    return both[0].clients[0]


@pytest.fixture
def far(both: tuple[Cluster, Cluster]) -> AgentProcess:
    return both[1].agents[0]


def test_datacenters_are_listed_with_the_local_one_first(
    near: AgentProcess, client: AgentProcess, far: AgentProcess
) -> None:
    assert datacenters(near) == datacenters(client) == ["dc1", "dc2"]
    assert datacenters(far) == ["dc2", "dc1"]
    wait_for("its distance is known", lambda: "docker1.dc2" in places(near))
    assert "rtt:" in command_output(near, "rtt", "-wan", "docker1.dc1", "docker1.dc2")
    rows = [line.split() for line in command_output(near, "members", "-wan").splitlines()[1:]]
    assert {(row[0], row[2], row[-3]) for row in rows} == {
        ("docker1.dc1", "alive", "dc1"), ("docker1.dc2", "alive", "dc2"), ("docker2.dc2", "alive", "dc2"),
    }  # fmt: skip


@pytest.mark.parametrize("kind", ["near", "client"])
def test_commands_reach_a_remote_datacenter(kind: str, far: AgentProcess, request: pytest.FixtureRequest) -> None:
    agent: AgentProcess = request.getfixturevalue(kind)
    command_output(agent, "kv", "put", "-datacenter=dc2", f"of/{kind}", "there")
    assert far.kv_get(f"of/{kind}") == b"there"
    assert agent.kv_get(f"of/{kind}") is None
    assert command_output(agent, "kv", "get", "-datacenter=dc2", f"of/{kind}") == "there\n"
    assert "docker2" in command_output(agent, "catalog", "nodes", "-datacenter=dc2")
    refused = run_command("kv", "get", "-datacenter=dc7", "a", address=agent.address)
    assert "No path to datacenter" in refused.stderr


def test_a_blocking_query_waits_in_a_remote_datacenter(client: AgentProcess, far: AgentProcess) -> None:
    far.kv_put("news", b"1")
    index = client.request("GET", "/v1/kv/news?dc=dc2").headers["x-consul-index"]
    found: list[Any] = []

    def read() -> None:
        found.append(client.request("GET", f"/v1/kv/news?dc=dc2&raw&wait=50s&index={index}", timeout_s=60).body)

    waiting = threading.Thread(target=read)
    waiting.start()
    far.kv_put("news", b"2")
    waiting.join(60)
    assert found == [b"2"]


def ask(agent: AgentProcess, name: str) -> set[str]:
    answer = dns.query.udp(dns.message.make_query(name, "A"), agent.address, 10, 8600)
    return {str(item) for rows in answer.answer for item in rows}


@pytest.mark.parametrize("kind", ["near", "client"])
def test_dns_and_prepared_queries_find_services_of_a_remote_datacenter(
    kind: str, both: tuple[Cluster, Cluster], request: pytest.FixtureRequest
) -> None:
    agent: AgentProcess = request.getfixturevalue(kind)
    other = both[1].agents[1]
    assert other.request("PUT", "/v1/agent/service/register", b'{"Name": "only-there", "Port": 80}').status == 200
    wait_for("it is in the catalog", lambda: ask(other, "only-there.service.consul"))
    assert ask(agent, "only-there.service.dc2.consul") == ask(agent, "docker2.node.dc2.consul") == {other.address}
    assert ask(agent, "only-there.service.consul") == set()
    query = {"Name": f"with-{kind}", "Service": {"Service": "only-there", "Failover": {"NearestN": 1}}}
    assert agent.request("POST", "/v1/query", json.dumps(query).encode()).status == 200
    found = agent.request("GET", f"/v1/query/with-{kind}/execute").json()
    assert (found["Datacenter"], found["Failovers"]) == ("dc2", 1)
    assert [each["Node"]["Node"] for each in found["Nodes"]] == ["docker2"]
    assert ask(agent, f"with-{kind}.query.consul") == {other.address}


def test_events_and_exec_reach_a_remote_datacenter(near: AgentProcess, far: AgentProcess) -> None:
    command_output(near, "event", "-name=deploy", "-datacenter=dc2")
    names = partial(far.request, "GET", "/v1/event/list")
    wait_for("the event has come", lambda: "deploy" in [each["Name"] for each in names().json()])
    assert "deploy" not in [each["Name"] for each in near.request("GET", "/v1/event/list").json()]
    shown = command_output(near, "exec", "-datacenter=dc2", "-wait=2s", "echo", "hello")
    assert "docker1: hello" in shown
    assert "docker2: hello" in shown


@pytest.mark.storage
def test_a_snapshot_of_a_remote_datacenter_is_saved_and_restored(
    near: AgentProcess, far: AgentProcess, tmp_path: Path
) -> None:
    far.kv_put("kept", b"old")
    command_output(near, "snapshot", "save", "-datacenter=dc2", str(tmp_path / "state.snap"))
    far.kv_put("kept", b"new")
    command_output(near, "snapshot", "restore", "-datacenter=dc2", str(tmp_path / "state.snap"))
    assert far.kv_get("kept") == b"old"


def test_force_leave_removes_a_dead_server_from_the_wan_pool(both: tuple[Cluster, Cluster], near: AgentProcess) -> None:
    other = both[1].agents[1]
    other.kill9()
    wait_for("it is missed", lambda: wan_members(near)["docker2.dc2"] != ALIVE)
    command_output(near, "force-leave", "-wan", "docker2.dc2")
    wait_for("it has left", lambda: wan_members(near).get("docker2.dc2", LEFT) == LEFT)
