"""Client agents of Consul use our servers as theirs."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from time import time
from typing import Any
from urllib.request import urlopen

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from proxy_configuration import CLUSTERS, ENDPOINTS, LISTENERS, LOCAL, configuration

from pyconsul.testing.processes import AddressBlock, AgentProcess, wait_for
from pyconsul_cli.certificates import create_authority, create_certificate

pytestmark = [pytest.mark.soak, pytest.mark.timeout(2400)]  # Consul may have to be built

XDS = 8502
KEY = 'encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="'


@pytest.fixture
def server(start: Callable[..., AgentProcess]) -> AgentProcess:
    return start(f"-hcl={KEY}")


@pytest.fixture
def agent(consul: str, server: AgentProcess, tmp_path: Path) -> Iterator[AgentProcess]:
    block = AddressBlock()
    address = block.address(1)
    tokens = f'acl {{ enabled = true tokens {{ agent = "{server.token}" }} }}'
    process = AgentProcess(
        "host1",
        address,
        tmp_path,
        [
            "-node=host1", f"-data-dir={tmp_path / 'host1'}", f"-bind={address}", f"-client={address}",
            f"-retry-join={server.address}", f"-hcl={KEY} {tokens} ports {{ grpc = {XDS} }}",
            "-hcl=disable_update_check = true",
        ],
        program=(consul,),
    )  # fmt: skip
    process.token = server.token
    try:
        process.start()
        wait_for("the agent has a server", lambda: process.request("GET", "/v1/status/leader").status == 200)
        yield process
    finally:
        process.close()
        block.release()


def test_its_host_notices_nothing(consul: str, server: AgentProcess, agent: AgentProcess, tmp_path: Path) -> None:
    environment = {**os.environ, "CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": server.token}

    def command(*arguments: str) -> str:
        done = subprocess.run([consul, *arguments], env=environment, capture_output=True, check=False, text=True)
        assert done.returncode == 0, done
        return done.stdout

    # Services of the host are in the catalog, and changes come by subscription.
    service = {"Name": "web", "Port": 80, "Check": {"TTL": "10m", "Status": "passing"}}
    assert agent.request("PUT", "/v1/agent/service/register", json.dumps(service).encode()).status == 200
    found = wait_for("web is in the catalog", lambda: server.request("GET", "/v1/health/service/web").json())
    assert [check["Status"] for check in found[0]["Checks"]] == ["passing", "passing"]
    first = agent.request("GET", "/v1/health/service/web?index=1")
    assert first.headers["x-consul-query-backend"] == "streaming"
    failing = threading.Timer(0.5, agent.request, ("PUT", "/v1/agent/check/fail/service:web"))
    failing.start()
    index = first.headers["x-consul-index"]
    changed = agent.request("GET", f"/v1/health/service/web?wait=60s&index={index}", timeout_s=60).json()
    failing.join()
    assert "critical" in [check["Status"] for check in changed[0]["Checks"]]

    # Keys, locks, events, snapshots, certificates.
    command("kv", "put", "a/b", "one")
    assert command("kv", "get", "a/b") == "one\n"
    assert "done" in command("lock", "job", "echo done")
    command("event", "-name=deploy", "now")
    wait_for("the event is here", lambda: agent.request("GET", "/v1/event/list").json())
    command("snapshot", "save", str(tmp_path / "backup"))
    command("snapshot", "restore", str(tmp_path / "backup"))
    assert "BEGIN CERTIFICATE" in agent.request("GET", "/v1/agent/connect/ca/leaf/web").json()["CertPEM"]

    # Access control is that of the servers, also for what the agent answers by itself.
    secret = command("acl", "token", "create", "-service-identity=web", "-format=json").split('"SecretID": "')[1][:36]
    agent.token = secret
    assert agent.request("GET", "/v1/acl/token/self").status == 200
    agent.token = server.token
    assert set(agent.members()) == set(server.members()) == {"host1", server.name}


class Greeter(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"hello")

    def log_message(self, *given: Any) -> None:
        """Nobody reads it."""


@pytest.fixture
def connected(consul: str, agent: AgentProcess) -> Iterator[str]:
    """web reaches db at this URL, through Consul's own proxies of both."""
    host = agent.address
    upstream = {"DestinationName": "db", "LocalBindAddress": host, "LocalBindPort": 7101}
    with ExitStack() as stack:
        server = stack.enter_context(ThreadingHTTPServer((host, 7002), Greeter))
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        for name, port, more in (("web", 7001, {"Upstreams": [upstream]}), ("db", 7002, {})):
            sidecar = {"Proxy": {"LocalServiceAddress": host, **more}}
            service = {"Name": name, "Address": host, "Port": port, "Connect": {"SidecarService": sidecar}}
            body = json.dumps(service).encode()
            assert agent.request("PUT", "/v1/agent/service/register", body).status == 200
            environment = {**os.environ, "CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": agent.token}
            proxy = subprocess.Popen([consul, "connect", "proxy", f"-sidecar-for={name}"], env=environment)
            stack.callback(proxy.wait)
            stack.callback(proxy.terminate)
        yield f"http://{host}:7101"


def is_reached(url: str) -> bool:
    try:
        with urlopen(url, timeout=10) as response:
            return response.read() == b"hello"
    except OSError:
        return False


def test_its_services_talk_to_each_other(agent: AgentProcess, connected: str) -> None:
    wait_for("web reaches db", lambda: is_reached(connected))
    rule = "/v1/connect/intentions/exact?source=web&destination=db"
    assert agent.request("PUT", rule, b'{"Action": "deny"}').status == 200
    wait_for("the intention holds", lambda: not is_reached(connected))

    def write(**entry: Any) -> None:
        assert agent.request("PUT", "/v1/config", json.dumps(entry).encode()).json() is True

    write(Kind="proxy-defaults", Name="global", Config={"protocol": "http"})
    write(
        Kind="service-resolver", Name="db", Subsets={"v1": {"OnlyPassing": True}}, Failover={"*": {"Service": "spare"}}
    )
    write(Kind="service-splitter", Name="db", Splits=[{"Weight": 50, "ServiceSubset": "v1"}, {"Weight": 50}])
    write(Kind="service-router", Name="db", Routes=[{"Destination": {"Service": "other"}}])

    def routes() -> dict[str, list[str]] | None:
        """None until all of them have come to the agent."""
        found = asyncio.run(configuration(agent.address, XDS, "web-sidecar-proxy", agent.token))
        services = {name.partition(".default.")[0].rpartition("~")[2] for name in found[CLUSTERS]}
        return found if services == {LOCAL, "db", "v1.db", "other"} else None

    found = wait_for("its routes have come", routes)
    assert found[ENDPOINTS] and set(found[ENDPOINTS]) < set(found[CLUSTERS])
    assert any(name.startswith("failover-target~1~") for name in found[CLUSTERS])
    assert any(name.startswith("db:") for name in found[LISTENERS])


def test_one_that_shows_a_token_needs_no_other_configuration(
    consul: str, start: Callable[..., AgentProcess], tmp_path: Path
) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    token = jwt.encode({"sub": "host1", "iat": int(time()), "exp": int(time()) + 3600}, key, algorithm="ES256")
    authority = create_authority(1, "consul", "", "", ())
    names = ["server.dc1.consul"] * 2
    certificate = create_certificate(authority.certificate_pem, authority.key_pem, 1, names, [], True)
    files = {
        "ca_file": authority.certificate_pem,
        "cert_file": certificate.certificate_pem,
        "key_file": certificate.key_pem,
    }
    for name, pem in files.items():
        (tmp_path / name).write_bytes(pem)
    judged = {"jwt_validation_pub_keys": [public], "jwt_supported_algs": ["ES256"], "claim_mappings": {"sub": "host"}}
    judged["claim_assertions"] = ['value.host == "${node}"']
    verified = {"verify_incoming": True, "verify_outgoing": True, "verify_server_hostname": True}
    settings = {
        "tls": {"internal_rpc": {**{name: str(tmp_path / name) for name in files}, **verified}},
        "auto_config": {"authorization": {"enabled": True, "static": judged}},
    }
    server = start(f"-hcl={KEY}", f"-hcl={json.dumps(settings)}")
    block = AddressBlock()
    address = block.address(1)
    introduced = {"enabled": True, "intro_token": token, "server_addresses": [server.address]}
    trusted = {"internal_rpc": {"ca_file": str(tmp_path / "ca_file"), "verify_outgoing": True}}
    arguments = [
        "-node=host1", f"-data-dir={tmp_path / 'host1'}", f"-bind={address}", f"-client={address}",
        f"-hcl={json.dumps({'auto_config': introduced, 'tls': trusted})}", "-hcl=disable_update_check = true",
    ]  # fmt: skip
    agent = AgentProcess("host1", address, tmp_path, arguments, program=(consul,))
    try:
        agent.start()
        wait_for("it is in the catalog", lambda: b"wan_ipv4" in server.request("GET", "/v1/catalog/node/host1").body)
        assert set(server.members()) == {"host1", server.name}
    finally:
        agent.close()
        block.release()
