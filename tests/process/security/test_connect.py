"""The certificate authority of a real cluster, asked through a client agent."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, wait_for, whole_cluster

LEAF = "/v1/agent/connect/ca/leaf/web"


@pytest.fixture
def client(shared_servers: Cluster) -> AgentProcess:
    return shared_servers.start_client(9)


def roots(agent: AgentProcess) -> Any:
    return agent.request("GET", "/v1/agent/connect/ca/roots").json()


def test_a_client_agent_gets_certificates_and_new_ones_after_a_rotation(
    shared_servers: Cluster, client: AgentProcess
) -> None:
    first = client.request("GET", LEAF).json()
    assert first["ServiceURI"] == f"spiffe://{roots(client)['TrustDomain']}/ns/default/dc/dc1/svc/web"
    change = json.dumps({"Provider": "consul", "Config": {"PrivateKeyBits": 384}}).encode()
    assert client.request("PUT", "/v1/connect/ca/configuration", change).status == 200
    renewed = client.request("GET", f"{LEAF}?index={first['ModifyIndex']}&wait=10s").json()
    assert renewed["SerialNumber"] != first["SerialNumber"] and renewed["ModifyIndex"] > first["ModifyIndex"]
    assert renewed["CertPEM"].count("BEGIN CERTIFICATE") == 2
    for server in shared_servers.agents:
        wait_for("every server has both roots", lambda server=server: len(roots(server)["Roots"]) == 2)  # type: ignore[misc]
        assert server.request("GET", LEAF).json()["CertPEM"].count("BEGIN CERTIFICATE") == 2


@pytest.mark.storage
def test_a_restored_snapshot_without_a_root_leads_to_new_certificates(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1) as cluster:
        [server] = cluster.agents
        before = server.request("GET", "/v1/snapshot").body
        first = server.request("GET", LEAF).json()
        assert server.request("PUT", "/v1/snapshot", before).status == 200
        renewed = server.request("GET", f"{LEAF}?index={first['ModifyIndex']}&wait=20s").json()
        assert renewed["SerialNumber"] != first["SerialNumber"]
        [root] = roots(server)["Roots"]
        assert renewed["ServiceURI"].startswith(f"spiffe://{root['ExternalTrustDomain']}.consul/")
