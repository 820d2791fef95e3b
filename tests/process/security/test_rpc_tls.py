"""A cluster whose agents call each other over TLS only."""

import json
import socket
import ssl
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, create_certificates, wait_for, wait_for_log
from tests.support.rpc_tls import SETTINGS, flags_with_certificates_from_servers

pytestmark = pytest.mark.access_control

HTTPS_PORT = 8501
"""Each agent has an address of its own."""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return create_certificates(tmp_path / "tls")


@pytest.mark.gate
@pytest.mark.slow
def test_rpc_over_tls_serves_agents_with_certificates_and_refuses_a_plaintext_client(
    tmp_path: Path, folder: Path
) -> None:
    with Cluster(tmp_path, 3) as cluster:
        client = cluster.new_client(9)
        plain = cluster.new_client(10)
        for agent in cluster.agents:
            agent.arguments += ["-hcl", SETTINGS.format(folder=folder, kind="server")]
        client.arguments += ["-hcl", SETTINGS.format(folder=folder, kind="client")]
        cluster.start()
        for agent in (client, plain):
            agent.start()
        client.wait_for_leader()
        client.kv_put("a", b"1")

        def reads(agent: AgentProcess) -> bool:
            return agent.kv_get("a") == b"1"

        for agent in (*cluster.agents, client):
            wait_for(f"{agent.name} reads", lambda agent=agent: reads(agent))  # type: ignore[misc]
        assert plain.request("GET", "/v1/kv/a").status == 500
        wait_for_log(lambda: "".join(agent.log() for agent in cluster.agents), "verify_incoming is set")
    cluster.assert_no_tracebacks()


@pytest.mark.gate
@pytest.mark.slow
def test_client_agents_get_their_certificates_from_the_servers(tmp_path: Path, folder: Path) -> None:
    """Also after the authority has a new key, and after all servers were away. HTTPS presents them, too."""
    with Cluster(tmp_path, 1) as cluster:
        [server] = cluster.agents
        flags = flags_with_certificates_from_servers(folder)
        server.arguments += flags["server"]
        cluster.start()
        client = cluster.new_client(9)
        names = f'dns_san = ["a.example", "server.dc1.consul"] ip_san = ["{client.address}"]'
        client.arguments += [*flags["client"], f"-https-port={HTTPS_PORT}", "-hcl", f"auto_encrypt {{ {names} }}"]
        client.start()

        def presented() -> list[str]:
            """The DNS names in the certificate of HTTPS, which has to be valid for the address."""
            roots = server.request("GET", "/v1/connect/ca/roots").json()["Roots"]
            context = ssl.create_default_context(cadata=next(root["RootCert"] for root in roots if root["Active"]))
            with (
                socket.create_connection((client.address, HTTPS_PORT), 60) as plain,
                context.wrap_socket(plain, server_hostname=client.address) as connection,
            ):
                certificate: Any = connection.getpeercert()
            return [name for kind, name in certificate["subjectAltName"] if kind == "DNS"]

        issued = "this agent has a new certificate"
        wait_for("the client works", lambda: client.request("PUT", "/v1/kv/a", b"1").body == b"true")
        assert wait_for_log(client, issued).count(issued) == 1
        assert presented() == ["localhost", "a.example"]
        settings = {"Provider": "consul", "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": 384}}
        assert server.request("PUT", "/v1/connect/ca/configuration", json.dumps(settings).encode()).status == 200
        assert wait_for_log(client, issued, count=2).count(issued) == 2
        assert client.request("PUT", "/v1/agent/reload").status == 200
        assert presented() == ["localhost", "a.example"]
        server.restart()
        wait_for("the client works again", lambda: client.request("PUT", "/v1/kv/a", b"2").body == b"true")
        client.restart()
        wait_for("a new client works", lambda: client.request("GET", "/v1/kv/a?raw").body == b"2")
        assert "RPC connection refused" not in server.log()
    cluster.assert_no_tracebacks()
