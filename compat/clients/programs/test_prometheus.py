"""Debian's Prometheus reads an agent's metrics, and answers the questions that dashboards for Consul ask."""

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import dns.message
import dns.query
import pytest

from compat.clients.programs.use_with import needs
from tests.kit.processes import AgentProcess, wait_for, whole_cluster
from tests.support.prometheus import ask, prometheus

pytestmark = [
    pytest.mark.slow,
    needs("prometheus", "prometheus"),
]

CONFIG = """\
global: {{scrape_interval: 1s}}
scrape_configs:
  - job_name: consul
    metrics_path: /v1/agent/metrics
    params: {{format: [prometheus]}}
    static_configs: [{{targets: ["{target}"]}}]
"""

AGENT = """\
telemetry { prometheus_retention_time = "1m" disable_hostname = true }
acl { enabled = true default_policy = "allow" }
"""

DASHBOARDS = {
    "leader changes": "consul_raft_state_leader >= 1",
    "commit time": 'consul_raft_commitTime{quantile="0.99"} > 0',
    "raft transactions": "rate(consul_raft_apply[1m]) > 0",
    "reads": "rate(consul_rpc_query[1m]) > 0",
    "requests": "rate(consul_client_rpc[1m]) > 0",
    "requests above the limit": "consul_client_rpc_exceeded == 0",
    "KV apply": 'consul_kvs_apply{quantile="0.5"} > 0',
    "KV in the state machine": 'consul_fsm_kvs_count{op="set"} > 0',
    "transactions": 'consul_txn_apply{quantile="0.5"} > 0',
    "tokens": "rate(consul_acl_ResolveToken_count[1m]) > 0",
    "time for tokens": 'consul_acl_ResolveToken{quantile="0.5"} > 0',
    "changes of access control": 'consul_acl_apply{quantile="0.5"} > 0',
    "registrations": 'consul_catalog_register{quantile="0.5"} > 0',
    "DNS": "rate(consul_dns_domain_query_count[1m]) > 0",
    "time for DNS": 'consul_dns_domain_query{quantile="0.5"} > 0',
    "DNS, from addresses to names": 'consul_dns_ptr_query{quantile="0.5"} > 0',
    "HTTP requests": 'sum by (path) (rate(consul_api_http_count{method="PUT"}[1m])) > 0',
    "autopilot health": "consul_autopilot_healthy == 1",
    "failure tolerance": "consul_autopilot_failure_tolerance == 0",
    "memory": "consul_runtime_alloc_bytes > 1e6",
    "processor time": "rate(process_cpu_seconds_total[1m]) > 0",
    "sessions": "consul_session_ttl_active == 1",
    "leader": "sum(consul_server_isLeader) == 1",
    "catalog": "consul_state_nodes == 1",
    "keys": "consul_state_kv_entries > 0",
    "members": "consul_members_servers == 1",
    "members, by the old name": "consul_consul_members_servers == 1",
    "gossip": "consul_serf_member_join >= 1",
    "members that come and go": "consul_serf_member_flap == 0",
    "rounds of gossip": 'consul_memberlist_gossip_count{network="wan"} > 0',
    "Serf's snapshot": 'consul_serf_snapshot_appendLine_sum{network="lan"} > 0',
    "saturation": "consul_raft_thread_main_saturation_sum > consul_raft_thread_fsm_saturation_sum",
    "config entries": 'consul_state_config_entries{kind="service-defaults"} == 1',
    "the CA's root": "consul_mesh_active_root_ca_expiry > 9 * 365 * 86400 < 11 * 365 * 86400",
}
"""What the usual dashboards chart, each as a query that has a result only when the value is a sensible one."""

DNS_PORT = 8600
QUESTIONS = [
    dns.message.make_query("consul.service.consul", "A"),
    dns.message.make_query("1.0.0.10.in-addr.arpa", "PTR"),
]


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[AgentProcess]:
    with whole_cluster(tmp_path, 1, ["-hcl", AGENT]) as cluster:
        yield cluster.agents[0]


def test_promql_queries_of_consul_dashboards_return_data_from_the_agents_metrics(
    agent: AgentProcess, tmp_path: Path
) -> None:
    agent.request("PUT", "/v1/session/create", b'{"TTL": "1h"}')
    agent.request("PUT", "/v1/config", b'{"Kind": "service-defaults", "Name": "web"}')
    agent.request("GET", "/v1/connect/ca/roots")
    missing = dict(DASHBOARDS)

    def all_there() -> bool:
        agent.kv_put("a", str(time.monotonic()).encode())
        agent.kv_get("a")
        agent.request("PUT", "/v1/txn", b'[{"KV": {"Verb": "set", "Key": "b"}}]')
        for question in QUESTIONS:
            dns.query.udp(question, agent.address, 20, port=DNS_PORT)
        for name in [name for name, query in missing.items() if ask(address, query)]:
            del missing[name]
        return not missing

    with prometheus(agent, tmp_path, CONFIG.format(target=agent.http_url.removeprefix("http://"))) as address:
        try:
            wait_for("all curves", all_there)
        except AssertionError as error:
            raise AssertionError(f"no curves for {missing}") from error
        assert ask(address, "up == 1")


def test_promtool_parses_the_agents_prometheus_metrics(agent: AgentProcess) -> None:
    agent.kv_put("a", b"1")
    text = agent.request("GET", "/v1/agent/metrics?format=prometheus").body
    found = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, check=False)
    # Names that Consul gave are not those that Prometheus advises, which are exit code 3.
    assert found.returncode in (0, 3), found.stderr.decode()
