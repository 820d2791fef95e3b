"""A secured fleet of Consul's agents on our servers outlives its certificates.

Go's clock cannot be shifted. So the servers' clock is set back by nearly the lifetime of a leaf certificate: each that
they sign ends LEFT_S later, and the agents renew it as fast as their rate limit allows.
"""

import json
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from time import time
from typing import NamedTuple

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from compat.real_consul.fleet import KEY, client_agent, connect, is_reached
from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, call_api, create_certificates, wait_for, wait_for_log
from tests.support.rpc_tls import SETTINGS
from tests.support.shifted_clock import ShiftedClock

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.access_control]  # Consul may have to be built

LEAF_S, LEFT_S = 3600, 25
HTTPS = 8501


class Fleet(NamedTuple):
    """``agents``: Consul's with ``auto_encrypt``, Consul's with ``auto_config``, ours with ``auto_encrypt``.
    ``url``: where a service on the first reaches one on the second."""

    servers: Cluster
    agents: list[AgentProcess]
    url: str


@pytest.fixture
def fleet(consul: str, tmp_path: Path) -> Iterator[Fleet]:
    behind, on_time = ShiftedClock(tmp_path / "behind", LEFT_S - LEAF_S), ShiftedClock(tmp_path / "on-time")
    files, key = create_certificates(tmp_path / "tls"), ec.generate_private_key(ec.SECP256R1())
    introducer = {
        "jwt_validation_pub_keys": [
            key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        ],
        "jwt_supported_algs": ["ES256"],
        "claim_mappings": {"sub": "host"},
        "claim_assertions": ['value.host == "${node}"'],
    }
    acl = {"enabled": True, "default_policy": "deny"}
    config = {
        "encrypt": KEY,
        "acl": {**acl, "tokens": {"initial_management": MANAGEMENT, "agent": MANAGEMENT}},
        "auto_encrypt": {"allow_tls": True},
        "auto_config": {"authorization": {"enabled": True, "static": introducer}},
        "connect": {"enabled": True, "ca_config": {"leaf_cert_ttl": f"{LEAF_S}s"}},
    }
    flags = ["-hcl", json.dumps(config), "-hcl", SETTINGS.format(folder=files, kind="server")]
    with Cluster(tmp_path, 3, flags, token=MANAGEMENT, failover=True) as servers, ExitStack() as stack:
        for server in servers.agents:
            server.command = [*behind.program, "agent"]
        servers.start()
        addresses = [server.address for server in servers.agents]
        ca = {"ca_file": str(files / "consul-agent-ca.pem"), "verify_outgoing": True}
        tls = {"defaults": ca, "internal_rpc": {"verify_server_hostname": True}}
        of_consul = {
            "tls": tls,
            "ports": {"https": HTTPS},
            "cache": {"entry_fetch_rate": 0.3, "entry_fetch_max_burst": 2},
        }

        def joining(node: str) -> dict[str, object]:
            identity = {"NodeIdentities": [{"NodeName": node, "Datacenter": "dc1"}]}
            tokens = {"agent": call_api(servers.agents[0], "PUT", "/v1/acl/token", identity)["SecretID"]}
            return {"encrypt": KEY, "retry_join": addresses, "acl": {**acl, "tokens": tokens}}

        claims = {"sub": "host2", "iat": int(time()) - 2 * LEAF_S, "exp": int(time()) + LEAF_S}
        introduced = {
            "enabled": True,
            "intro_token": jwt.encode(claims, jwt.Key.load(key, "ES256")),
            "server_addresses": addresses,
        }
        agents = [
            client_agent(stack, program, tmp_path, name, MANAGEMENT, **settings)
            for program, name, settings in (
                (
                    [consul],
                    "host1",
                    {**of_consul, **joining("host1"), "auto_encrypt": {"tls": True, "dns_san": ["host1"]}},
                ),
                ([consul], "host2", {**of_consul, "auto_config": {**introduced, "dns_sans": ["host2"]}}),
                (on_time.program, "host3", {"tls": tls, **joining("host3"), "auto_encrypt": {"tls": True}}),
            )
        ]
        call_api(agents[0], "PUT", "/v1/connect/intentions/exact?source=web&destination=db", {"Action": "allow"})
        yield Fleet(servers, agents, connect(stack, consul, agents[0], agents[1]))
    servers.assert_no_tracebacks()


def works(fleet: Fleet) -> bool:
    """Raises AssertionError or OSError unless the sidecars connect, and each agent writes and serves HTTPS."""
    assert is_reached(fleet.url), "web does not reach db"
    for agent in fleet.agents:
        agent.kv_put(agent.name, b"1")
    roots = call_api(fleet.agents[0], "GET", "/v1/connect/ca/roots")["Roots"]
    context = ssl.create_default_context(cadata="".join(root["RootCert"] for root in roots))
    for agent in fleet.agents[:2]:
        for name in ("localhost", "127.0.0.1", agent.name):
            with socket.create_connection((agent.address, HTTPS), 30) as plain:
                context.wrap_socket(plain, server_hostname=name).close()
    return True


def until_all_have_expired(fleet: Fleet | None) -> None:
    """All certificates that there are now. Nothing may fail meanwhile."""
    end = time() + LEFT_S + 1

    def is_over() -> bool:
        try:
            return (fleet is None or works(fleet)) and time() > end
        except (AssertionError, OSError) as error:
            pytest.fail(f"{end - time():.0f} s before the end of the first certificates: {error!r}")

    wait_for("the certificates have expired", is_over, 10 * LEFT_S)


def replace_root(fleet: Fleet, bits: int) -> None:
    config = call_api(fleet.agents[0], "GET", "/v1/connect/ca/configuration")["Config"]
    call_api(
        fleet.agents[0],
        "PUT",
        "/v1/connect/ca/configuration",
        {"Provider": "consul", "Config": {**config, "PrivateKeyBits": bits}},
    )
    roots = call_api(fleet.agents[0], "GET", "/v1/connect/ca/roots")["Roots"]
    assert [root["PrivateKeyBits"] for root in roots if root["Active"]] == [bits]


def test_consul_agents_keep_working_through_certificate_expiry_and_ca_root_rotation(fleet: Fleet) -> None:
    servers = fleet.servers
    wait_for("the fleet works", lambda: works(fleet), 120)
    replace_root(fleet, 384)
    until_all_have_expired(fleet)
    for server in servers.agents:  # open connections would hide a certificate that has expired
        server.restart()
        servers.wait_until_whole()
    wait_for("the fleet works after a rolling restart", lambda: works(fleet), 120)
    replace_root(fleet, 256)
    until_all_have_expired(fleet)
    for agent in fleet.agents[:2]:
        assert "client certificate has expired" not in agent.log(), f"{agent.name} has not renewed it in time"

    # The last resort: the agents ask as if they had none.
    for server in servers.agents:
        server.kill9()
    until_all_have_expired(None)
    assert not is_reached(fleet.url)
    for server in servers.agents:
        server.start()
    wait_for("the fleet works after an outage", lambda: works(fleet), 180)
    for agent in fleet.agents[:2]:
        wait_for_log(agent, "client certificate has expired")


def test_leaf_certificate_issued_after_migration_has_a_higher_index_than_those_consul_issued(
    start: Callable[..., AgentProcess],
) -> None:
    """Or its agents would keep those of Consul's servers. A number in the CA's configuration is a float there."""
    old, new = start(real=True), start()
    config = {"Provider": "consul", "Config": {"PrivateKeyBits": 256, "LeafCertTTL": "1h"}}
    wait_for("Consul has a CA", lambda: call_api(old, "PUT", "/v1/connect/ca/configuration", config) is None)
    last = [call_api(old, "GET", f"/v1/agent/connect/ca/leaf/web{number}") for number in range(30)][-1]
    assert new.request("PUT", "/v1/snapshot", old.request("GET", "/v1/snapshot").body).status == 200
    first = call_api(new, "GET", "/v1/agent/connect/ca/leaf/web")
    assert first["ModifyIndex"] > last["ModifyIndex"]
    assert first["ServiceURI"] == last["ServiceURI"].removesuffix("29")
