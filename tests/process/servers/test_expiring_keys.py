"""Keys with a TTL at real agents."""

import re

import pytest

import pyconsul
from tests.kit.processes import Cluster, call_api, command_output, run_command, wait_for

pytestmark = pytest.mark.slow


def gauges(agent):
    text = agent.request("GET", "/v1/agent/metrics?format=prometheus").body.decode()
    return {name: float(value) for name, value in re.findall(r"(?m)^consul_state_kv_(\w+)\S* (\S+)$", text)}


@pytest.mark.gate
def test_a_key_that_a_client_agent_wrote_expires_under_the_next_leader_and_the_servers_agree(tmp_path):
    with Cluster(tmp_path, 3, failover=True) as cluster:
        cluster.start()
        agent, leader = cluster.start_client(4), cluster.leader()
        with pyconsul.Client(agent.http_url) as client:
            client.kv.put("long", "v", ttl_s=3600)
            client.kv.put("short", "v", ttl_s=2)
        leader.kill9()
        wait_for("the expiry", lambda: agent.request("GET", "/v1/kv/short").status == 404)
        leader.start()
        wait_for(
            "equal states", lambda: run_command("operator", "raft", "verify", address=agent.address).returncode == 0
        )
        assert [each["Key"] for each in call_api(agent, "GET", "/v1/kv/?recurse") if "Expires" in each] == ["long"]
    cluster.assert_no_tracebacks()


def test_gauges_and_a_drill_count_the_keys_with_a_ttl(tmp_path):
    with Cluster(tmp_path, 1, ["-hcl", 'telemetry { prometheus_retention_time = "1m" }']) as cluster:
        cluster.start()
        [server], backup = cluster.agents, str(tmp_path / "backup.snap")
        command_output(server, "kv", "put", "-ttl=1h", "a", "v")
        wait_for("the gauge", lambda: gauges(server).get("expiring_entries") == 1)
        assert gauges(server)["overdue_seconds"] == 0
        command_output(server, "snapshot", "save", backup)
        shown = command_output(server, "snapshot", "drill", backup)
        assert re.search(r"ExpiringKVS +1 +1\n", shown) and "All 1 keys are there." in shown
    cluster.assert_no_tracebacks()
