"""Configuration made for Consul 1.16 carries over: only addresses and folders are the test's."""

import json
import re
from pathlib import Path

import pytest

from pyconsul.config.deprecated import MOVED
from tests.kit.processes import (
    MANAGEMENT,
    Cluster,
    acl_flags,
    call_api,
    create_certificates,
    wait_for,
    wait_for_log,
    whole_cluster,
)

FOLDER = Path(__file__).parent / "data" / "consul.d"
VERIFY = ("incoming", "incoming_https", "incoming_rpc", "outgoing", "server_hostname")
TOKENS = ("acl_agent_master_token", "acl_agent_token", "acl_token", "acl_master_token", "acl_replication_token")
HOST = re.compile(r"10\.0\.0\.1([123])")


def write_folder(cluster: Cluster, number: int) -> Path:
    """The configuration of one host."""
    own = cluster.folder / f"consul.d-{number}"
    own.mkdir()
    for file in FOLDER.iterdir():
        text = file.read_text().replace("/opt/consul", str(cluster.folder / f"opt-{number}"))
        text = re.sub(r'(_addr|http) = "10\.0\.0\.11', rf'\1 = "10.0.0.1{number}', text)
        text = text.replace(" 127.0.0.1", "")  # other tests use it
        (own / file.name).write_text(HOST.sub(lambda found: cluster.block.address(int(found[1])), text))
    return own


@pytest.mark.slow
def test_three_hosts_run_with_a_consul_configuration_folder_and_its_telemetry(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        for number, agent in enumerate(cluster.agents, 1):
            agent.arguments = ["-config-dir", str(write_folder(cluster, number)), "-node", agent.name]
            agent.start(wait=False)
        for agent in cluster.agents:
            agent.wait_until_serving()
            agent.wait_for_leader()
            assert agent.request("GET", "/ui/").status == 200
            metrics = agent.request("GET", "/v1/agent/metrics?format=prometheus")
            assert metrics.status == 200 and b"consul_raft" in metrics.body

        def exporters() -> set[str]:
            found = cluster.agents[0].request("GET", "/v1/health/service/node-exporter?passing").json()
            return {each["Node"]["Node"] for each in found if each["Node"].get("Locality")}

        names = {agent.name for agent in cluster.agents}
        wait_for("all exporters are in the catalog, with the places of their nodes", lambda: exporters() == names)
        agent = cluster.agents[2]
        entry = agent.request("GET", "/v1/config/proxy-defaults/global").json()
        assert entry["Config"] == {"protocol": "http"}
        assert agent.request("GET", "/v1/config/service-defaults/node-exporter").json()["Protocol"] == "tcp"
    cluster.assert_no_tracebacks()


def test_agents_reload_and_restart_with_their_data_directory_as_configuration_folder(tmp_path: Path) -> None:
    """Consul leaves only acl-tokens.json at the top of its data directory, and only with token persistence."""
    with whole_cluster(tmp_path, 1, acl_flags(), MANAGEMENT) as cluster:
        for agent in (cluster.start_client(2), cluster.agents[0]):
            call_api(agent, "PUT", "/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1m"}})
            call_api(agent, "PUT", "/v1/agent/check/pass/service:web")
            call_api(agent, "PUT", "/v1/agent/token/default", {"Token": MANAGEMENT})
            wait_for("the run is recorded", lambda agent=agent: any(agent.data_dir.rglob("last-run.json")))
            agent.terminate()
            assert [file.name for file in agent.data_dir.iterdir() if file.suffix in (".json", ".hcl")] == []

            old = (agent.data_dir / "serf/last-run.json").rename(agent.data_dir / "last-run.json")  # as until 0.7.0
            agent.arguments.append(f"-config-dir={agent.data_dir}")
            agent.start()
            agent.wait_for_leader()
            wait_for("the old record is deleted", lambda old=old: not old.exists())
            call_api(agent, "PUT", "/v1/agent/reload")


def test_deprecated_configuration_keys_take_effect(tmp_path: Path) -> None:
    create_certificates(tmp_path, "-server")
    secret = "c0ffee00-1111-2222-3333-444455556666"
    old = {
        "acl": {"tokens": {"master": secret, "agent_master": secret}},
        "acl_default_policy": "allow",
        "acl_down_policy": "extend-cache",
        "acl_ttl": "30s",
        "acl_enable_key_list_policy": False,
        "enable_acl_replication": False,
        **dict.fromkeys(TOKENS, secret),
        "start_join": [],
        "start_join_wan": [],
        "raft_boltdb": {"NoFreelistSync": False},
        "ca_file": str(tmp_path / "consul-agent-ca.pem"),
        "ca_path": "",
        "cert_file": str(tmp_path / "dc1-server-consul-0.pem"),
        "key_file": str(tmp_path / "dc1-server-consul-0-key.pem"),
        "tls_cipher_suites": "",
        "tls_min_version": "tls12",
        **dict.fromkeys([f"verify_{name}" for name in VERIFY], False),
        "ui": True,
        "ui_dir": "",
        "ui_content_path": "/consul/",
    }
    flat = {*old, "acl.tokens.master", "acl.tokens.agent_master"} - {"acl"}
    assert flat == MOVED.keys() - {"acl_datacenter"}  # which switches access control on
    file = tmp_path / "old.json"
    file.write_text(json.dumps(old))
    with Cluster(tmp_path, 1, ["-config-file", str(file)]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        assert agent.request("GET", "/consul/").status == 200
        for name in flat:
            wait_for_log(agent, f"The '{name}' field is deprecated.")
    cluster.assert_no_tracebacks()
