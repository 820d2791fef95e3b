"""Client agents: members without a copy of the state, whose HTTP API asks the servers that gossip found."""

import json
import signal
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import dns.message
import dns.name
import dns.query
import dns.rcode
import pytest

from pyconsul.server.health.leaderless import JOIN, LOCAL
from tests.kit.processes import AgentProcess, Cluster, Response, run_command, sees, wait_for, whole_cluster
from tests.support.tcp_connections import connected_to

RPC_PORT = 8300


@pytest.fixture(scope="module")
def shared_servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with whole_cluster(tmp_path_factory.mktemp("servers"), failover=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def client(shared_servers: Cluster) -> AgentProcess:
    return shared_servers.start_client(9)


class Background:
    """A request in a thread of its own; ``result`` waits for the answer."""

    def __init__(self, ask: Callable[[], Response]) -> None:
        self._ask = ask
        self._answer: Response | BaseException = AssertionError("no answer")
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            self._answer = self._ask()
        except BaseException as error:
            self._answer = error

    @property
    def waits(self) -> bool:
        return self._thread.is_alive()

    def result(self) -> Response:
        self._thread.join(40)
        assert not self._thread.is_alive(), "no answer within 40 s"
        if isinstance(self._answer, BaseException):
            raise self._answer
        return self._answer


def servers_in_use(client: AgentProcess) -> set[str]:
    """Addresses of the servers to which the client has connections."""
    return connected_to(client.pid, RPC_PORT)


def test_a_client_agent_is_listed_as_a_member(shared_servers: Cluster, client: AgentProcess) -> None:
    first = shared_servers.agents[0]
    member = next(one for one in first.request("GET", "/v1/agent/members").json() if one["Name"] == "client9")
    tags = "acls build dc format id pyconsul role segment vsn vsn_max vsn_min"
    assert sorted(member["Tags"]) == tags.split()
    assert (member["Tags"]["role"], member["Tags"]["dc"], member["Status"]) == ("node", "dc1", 1)
    node = first.request("GET", "/v1/catalog/node/client9").json()
    assert (node["Node"]["Address"], node["Services"]) == (client.address, {})
    stats = client.request("GET", "/v1/agent/self").json()["Stats"]
    assert sorted(stats) == ["agent", "build", "consul", "runtime", "serf_lan"]
    assert stats["consul"] == {"acl": "disabled", "known_servers": "3", "server": "false"}
    line = next(row for row in run_command("members", address=client.address).stdout.splitlines() if "client9" in row)
    assert line.split()[1:4] == [f"{client.address}:8301", "alive", "client"]
    assert run_command("members", "-wan", address=client.address).returncode == 2
    refused = client.request("PUT", f"/v1/agent/join/{first.address}?wan=1")
    assert (refused.status, refused.body) == (500, b"Must be a server to join WAN cluster")
    refused = client.request("GET", "/v1/operator/keyring")
    assert (refused.status, b"Keyring is empty" in refused.body) == (500, True)


def test_requests_are_answered_by_servers(shared_servers: Cluster, client: AgentProcess) -> None:
    client.kv_put("client/a", b"1")
    assert shared_servers.leader().kv_get("client/a") == b"1"
    answer = client.request("GET", "/v1/kv/client/a?pretty")
    assert answer.body.startswith(b"[\n    {\n")
    assert answer.headers["x-consul-knownleader"] == "true"
    assert int(answer.headers["x-consul-index"]) > 0
    assert client.request("GET", "/v1/kv/client/missing").status == 404
    assert client.request("POST", "/v1/status/leader").status == 405
    assert client.request("GET", "/v1/kv/client/a?index=x").body == b"Invalid index"
    odd = client.request("PUT", "/v1/session/create", b'{"TTL": "1s"}')
    assert odd.body == b"rpc error making call: Invalid Session TTL '1000000000', must be between [10s=24h0m0s]"
    assert client.request("GET", "/v1/kv/a?dc=other").body == b"rpc error making call: No path to datacenter"
    for number in range(5):  # more than one part of an answer
        client.kv_put(f"client/large/{number}", bytes([65 + number]) * 400_000)
    path = "/v1/kv/client/large/?recurse"
    assert client.request("GET", path).body == shared_servers.leader().request("GET", path).body
    assert client.request("DELETE", "/v1/kv/client/?recurse").body.strip() == b"true"


def test_a_session_belongs_to_the_node_of_the_client(client: AgentProcess) -> None:
    """What a Docker daemon does with its agent: a session, a lock on a key, renewals, a watch, and the end of it."""
    created = client.request("PUT", "/v1/session/create", b'{"Name": "docker", "TTL": "20s", "Behavior": "delete"}')
    session = created.json()["ID"]
    assert client.request("GET", f"/v1/session/info/{session}").json()[0]["Node"] == "client9"
    assert client.request("PUT", f"/v1/kv/docker/nodes/a?acquire={session}", b"a:2375").body.strip() == b"true"
    assert client.request("PUT", f"/v1/session/renew/{session}").status == 200
    tree = client.request("GET", "/v1/kv/docker/nodes/?recurse")
    assert [entry["Session"] for entry in tree.json()] == [session]
    index = tree.headers["x-consul-index"]
    watch = Background(lambda: client.request("GET", f"/v1/kv/docker/nodes/?recurse&index={index}&wait=30s", b"", 60))
    assert client.request("PUT", f"/v1/session/destroy/{session}").body.strip() == b"true"
    assert watch.result().status == 404


@pytest.mark.consensus
def test_a_lock_can_be_acquired_through_a_client_agent(client: AgentProcess) -> None:
    done = run_command("lock", "-verbose", "client/lock", "echo locked", address=client.address)
    assert (done.returncode, "locked" in done.stdout) == (0, True), done
    assert client.kv_get("client/lock/.lock") is None


def test_only_servers_force_a_leave_from_the_wan_pool(client: AgentProcess) -> None:
    answer = client.request("PUT", "/v1/agent/force-leave/s2.dc2?wan=1")
    assert (answer.status, answer.body) == (500, b"Must be a server to force-leave a node from the WAN cluster")


def test_a_service_of_the_client_is_registered(shared_servers: Cluster, client: AgentProcess) -> None:
    body = json.dumps({"Name": "web", "Port": 80, "Check": {"TTL": "60s", "Status": "passing"}}).encode()
    assert client.request("PUT", "/v1/agent/service/register", body).status == 200

    def instances() -> Any:
        return shared_servers.leader().request("GET", "/v1/health/service/web?passing").json()

    found = wait_for("the service is in the catalog", instances)
    assert [(one["Node"]["Node"], one["Service"]["Port"]) for one in found] == [("client9", 80)]
    assert client.request("PUT", "/v1/agent/service/deregister/web").status == 200
    wait_for("the service is gone", lambda: not instances())


def test_a_client_agent_fails_over_when_its_server_is_killed(shared_servers: Cluster, client: AgentProcess) -> None:
    client.kv_put("client/watched", b"old")
    index = client.request("GET", "/v1/kv/client/watched").headers["x-consul-index"]
    watch = Background(
        lambda: client.request("GET", f"/v1/kv/client/watched?index={index}&wait=60s", b"", timeout_s=90)
    )
    used = wait_for("the client has a connection", lambda: servers_in_use(client))
    gone = [agent for agent in shared_servers.agents if agent.address in used]
    assert len(gone) == 1, used
    gone[0].kill9()
    # It may have been the leader that died, and on a busy machine an election can take longer than requests are held.

    def writes() -> bool:
        client.kv_put("client/after", b"1")
        return True

    wait_for("the others take a write", writes)
    assert watch.waits
    client.kv_put("client/watched", b"new")
    answer = watch.result()
    assert (answer.status, answer.json()[0]["Value"]) == (200, "bmV3")
    assert servers_in_use(client).isdisjoint({gone[0].address})
    gone[0].start()
    names = {agent.name for agent in shared_servers.agents}
    wait_for("all servers vote again", lambda: shared_servers.leader().voters() == names)
    wait_for("the client knows all again", lambda: sees(client, names))


def test_a_client_agent_leaves_the_cluster_on_shutdown(shared_servers: Cluster) -> None:
    agents = [shared_servers.start_client(number) for number in (21, 22, 23)]
    first = shared_servers.agents[0]
    agents[0].signal(signal.SIGTERM)
    agents[1].signal(signal.SIGINT)
    assert agents[2].request("PUT", "/v1/agent/leave", timeout_s=30).status == 200
    for agent in agents:
        assert agent.wait_exit() == 0
        wait_for("it has left", lambda name=agent.name: first.members()[name] == 3)  # type: ignore[misc]
        wait_for("it is gone from the catalog", lambda name=agent.name: name not in first.catalog())  # type: ignore[misc]


def test_a_client_agent_without_servers_serves_only_local_endpoints(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1) as cluster:
        agent = cluster.new_client(9)  # its server is not started
        agent.start()
        for path in ("/v1/kv/a", "/v1/status/leader", "/v1/catalog/nodes"):
            answer = agent.request("GET", path)
            assert (answer.status, answer.body) == (500, b"No known Consul servers"), path
        assert agent.members() == {"client9": 1}
        assert agent.request("GET", "/v1/event/list").json() == []
        assert agent.terminate() == 0
    cluster.assert_no_tracebacks()


def test_a_client_agent_reports_that_there_is_no_cluster_leader(tmp_path: Path) -> None:
    settings = ["-hcl", 'performance { rpc_hold_timeout = "100ms" }']
    with Cluster(tmp_path, size=1, extra=settings, expect=3) as cluster:
        cluster.agents[0].start()
        agent = cluster.new_client(9)
        agent.start()
        wait_for("it knows the server", lambda: sees(agent, {"docker1"}))
        for method, path in (("GET", "/v1/operator/usage"), ("GET", "/v1/kv/a"), ("PUT", "/v1/kv/a")):
            answer = agent.request(method, path)
            assert (answer.status, answer.body) == (500, b"No cluster leader"), path
        waits, join = "The cluster waits for 2 more servers.", f"pyconsul join {cluster.agents[0].address}"
        remedy = f"{LOCAL.format(cluster.agents[0].address)} {JOIN}"
        told = agent.request("GET", "/v1/status/leaderless").json()
        assert told == {"Cause": waits, "Remedy": remedy, "Command": join}
        examined = run_command("doctor", address=agent.address)
        assert (examined.returncode, examined.stderr) == (2, "")
        assert examined.stdout.startswith(f"There is no leader. {waits} {remedy}:\n    {join}\n")


def test_an_alias_check_mirrors_the_health_of_another_node(client: AgentProcess, shared_servers: Cluster) -> None:
    server = shared_servers.agents[0]

    def put(agent: AgentProcess, target: str, **body: str) -> None:
        assert agent.request("PUT", target, json.dumps(body).encode()).status == 200

    def alias() -> tuple[str, str]:
        check = client.request("GET", "/v1/agent/checks").json()["alias"]
        return check["Status"], check["Output"]

    put(client, "/v1/agent/check/register", Name="alias", AliasNode=server.name)
    wait_for("the alias passes", lambda: alias() == ("passing", "All checks passing."))
    put(server, "/v1/agent/check/register", Name="disk", TTL="1h")
    wait_for("the alias fails", lambda: alias() == ("critical", 'Aliased check "disk" failing: '))
    put(server, "/v1/agent/check/deregister/disk")
    put(client, "/v1/agent/check/deregister/alias")


def test_a_dns_query_for_a_name_that_is_not_utf8_returns_nxdomain(client: AgentProcess) -> None:
    question = dns.message.make_query(dns.name.Name([b"caf\xe9", b"service", b"consul", b""]), "A")
    answer = dns.query.udp(question, client.address, 20, port=8600)
    assert answer.rcode() == dns.rcode.NXDOMAIN
    assert "please report it" not in client.log()


def test_the_first_output_of_a_failing_check_is_synced_at_once(client: AgentProcess, shared_servers: Cluster) -> None:
    check = {"HTTP": f"http://{client.address}:1/", "Interval": "100ms"}
    body = json.dumps({"Name": "broken", "Check": check}).encode()
    assert client.request("PUT", "/v1/agent/service/register", body).status == 200

    def reason() -> bool:
        found = shared_servers.agents[0].request("GET", "/v1/health/checks/broken").json()
        return [each["Status"] for each in found] == ["critical"] and "connection refused" in found[0]["Output"]

    wait_for("the reason is known", reason)
