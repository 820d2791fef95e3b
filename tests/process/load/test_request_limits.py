"""``limits.request_limits`` with three servers, a client agent and ACLs."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import dns.message
import dns.query
import dns.rcode
import pytest

from tests.kit.processes import (
    MANAGEMENT,
    Cluster,
    acl_flags,
    call_api,
    command_output,
    new_token,
    wait_for,
    whole_cluster,
)
from tests.support.request_limits import enforce, limit_flags, refusals


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("limits")
    flags = [*acl_flags(), *limit_flags(folder), '-hcl=session_ttl_min = "1s"']
    with whole_cluster(folder, 3, flags, MANAGEMENT) as cluster:
        cluster.start_client(4, ['-hcl=performance { rpc_hold_timeout = "1s" }'])
        cluster.wait_until_whole()
        yield cluster


@pytest.fixture
def cluster(running: Cluster) -> Cluster:
    enforce(*running.agents)
    return running


def test_a_client_agent_finds_the_server_below_its_limit_and_ignores_limits_of_its_own(cluster: Cluster) -> None:
    client = cluster.clients[0]
    for server in cluster.agents:
        enforce(client, *cluster.agents, read_rate=0)
        enforce(server)
        assert client.kv_get("missing") is None
    enforce(*cluster.followers(), write_rate=0)
    enforce(cluster.leader(), read_rate=0)
    assert client.kv_get("missing") is None  # so its next request goes to a follower
    call_api(client, "PUT", "/v1/session/create", {"Name": "moved"})
    assert [each["Name"] for each in call_api(client, "GET", "/v1/session/list")].count("moved") == 1


@pytest.mark.consensus
def test_the_leader_limits_forwarded_writes_and_applies_a_retried_one_once(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.followers()[0]
    session = call_api(follower, "PUT", "/v1/session/create", {"TTL": "1h"})["ID"]
    enforce(leader, write_rate=0)
    with ThreadPoolExecutor() as pool:
        paths = "/v1/kv/retried?cas=0", f"/v1/session/renew/{session}"
        held = [pool.submit(call_api, follower, "PUT", path) for path in paths]
        operations = {("global/write", "KVS.Apply"), ("global/write", "Session.Renew")}
        wait_for("the leader has refused both", lambda: operations <= set(refusals(leader)))
        assert leader.kv_get("retried") is None
        enforce(leader)
        assert all(each.result() for each in held)  # applied before, the check-and-set would fail


def test_the_cluster_runs_and_can_be_repaired_while_all_requests_are_refused(cluster: Cluster) -> None:
    client, leader, (follower, observer) = cluster.clients[0], cluster.leader(), cluster.followers()
    call_api(client, "PUT", "/v1/agent/check/register", {"Name": "beat", "TTL": "1h"})
    uncached = new_token(leader, "nodes", 'node_prefix "" { policy = "write" }')
    session = call_api(leader, "PUT", "/v1/session/create", {"TTL": "1s"})["ID"]
    enforce(*cluster.agents, read_rate=0, write_rate=0)

    question = dns.message.make_query("consul.service.consul", "A")
    for agent, of_writes in ((leader, 503), (follower, 429), (client, 503)):
        assert agent.request("PUT", "/v1/kv/refused").status == of_writes
        assert agent.request("GET", "/v1/kv/refused").status == 429
        assert dns.query.udp(question, agent.address, 15, 8600).rcode() == dns.rcode.SERVFAIL
        assert agent.request("GET", "/v1/status/ready").status == 200
    call_api(client, "PUT", "/v1/agent/check/pass/beat", token=uncached)
    wait_for("all servers report their health", lambda: call_api(client, "GET", "/v1/operator/autopilot/health"))
    report = json.loads(command_output(client, "top", "-format=json", "-duration=100ms", f"-token={MANAGEMENT}"))
    assert len(report["Servers"]) == 3 and not any(each["Error"] for each in report["Servers"])

    enforce(observer, write_rate=0)
    wait_for("the session expires", lambda: not call_api(observer, "GET", f"/v1/session/info/{session}"))
    newcomer = cluster.new_client(5)
    newcomer.start()
    wait_for("the leader registers a new member", lambda: newcomer.name in observer.healthy_nodes())
    assert observer.kv_get("refused") is None
    call_api(follower, "PUT", "/v1/operator/autopilot/configuration", {"MaxTrailingLogs": 300})
    call_api(follower, "PUT", "/v1/snapshot", follower.request("GET", "/v1/snapshot").body)
    call_api(follower, "POST", "/v1/operator/raft/transfer-leader")
    wait_for("another server leads", lambda: cluster.leader() is not leader)
