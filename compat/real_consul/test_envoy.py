"""Requests pass through real Envoy proxies, which Consul's client agents configure from our servers.

The soak tests run the same scenarios on Consul's servers, as a control.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.envoy import CLOSED, GRPC_PORT, MeshHost, envoy_program, new_port
from compat.real_consul.fleet import client_agent
from tests.kit.processes import MANAGEMENT, PYCONSUL, AgentProcess, call_api, json_or_none, wait_for

pytestmark = pytest.mark.timeout(2400)  # Consul may have to be built

DEADLINE_SECONDS = 120.0
SETUPS = [
    pytest.param((False, False), marks=pytest.mark.slow, id="open"),
    pytest.param((False, True), marks=pytest.mark.slow, id="acls"),
    pytest.param((True, False), marks=pytest.mark.soak, id="control-open"),
    pytest.param((True, True), marks=pytest.mark.soak, id="control-acls"),
]


def roots(server: AgentProcess) -> Any:
    return (json_or_none(server, "/v1/connect/ca/roots") or {}).get("Roots")


@pytest.fixture(scope="module", params=SETUPS)
def agents(
    request: pytest.FixtureRequest, consul: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[list[AgentProcess]]:
    """A client agent of Consul in each of two federated datacenters."""
    envoy_program()
    (is_control, has_acls), folder = request.param, tmp_path_factory.mktemp("mesh")
    token, wan, clients = MANAGEMENT if has_acls else "", [], []
    with ExitStack() as stack:
        for datacenter in ("dc1", "dc2"):
            config: dict[str, Any] = {
                "datacenter": datacenter,
                "primary_datacenter": "dc1",
                "connect": {"enabled": True},
            }
            if has_acls:
                tokens = dict.fromkeys(("initial_management", "agent", "replication"), token)
                config["acl"] = {"enabled": True, "default_policy": "deny", "tokens": tokens}
            server = client_agent(
                stack, [consul] if is_control else PYCONSUL, folder, f"server-{datacenter}", token, server=True,
                bootstrap_expect=1, performance={"raft_multiplier": 1}, retry_join_wan=wan, **config,
            )  # fmt: skip
            wan.append(server.address)
            wait_for("the CA has a root", partial(roots, server), DEADLINE_SECONDS)
            config |= {"retry_join": [server.address], "ports": {"grpc": GRPC_PORT}}
            clients.append(client_agent(stack, [consul], folder, f"host-{datacenter}", token, **config))
        yield clients


@pytest.fixture
def hosts(agents: list[AgentProcess], consul: str, tmp_path: Path) -> Iterator[list[MeshHost]]:
    with ExitStack() as stack:
        yield [MeshHost(stack, agent, consul, tmp_path) for agent in agents]


def write(host: MeshHost, kind: str, name: str, **fields: Any) -> None:
    call_api(host.agent, "PUT", "/v1/config", {"Kind": kind, "Name": name, **fields})


def intention(host: MeshHost, source: str, destination: str, action: str = "allow") -> None:
    write(host, "service-intentions", destination, Sources=[{"Name": source, "Action": action}])


def expect(host: MeshHost, port: int, result: str | int, name: str = "any") -> None:
    wait_for(f"{name} on port {port} gives {result}", lambda: host.get(port, name) == result, DEADLINE_SECONDS)


def test_envoy_sidecars_enforce_intentions_and_follow_service_resolver_redirects(hosts: list[MeshHost]) -> None:
    host = hosts[0]
    for name in ("api", "api-v2"):
        intention(host, "web", name)
        host.service(name)
    port = host.service("web", "api")
    expect(host, port, "api")
    intention(host, "web", "api", "deny")
    expect(host, port, CLOSED)
    write(host, "service-resolver", "api", Redirect={"Service": "api-v2"})
    expect(host, port, "api-v2")


def test_terminating_gateway_proxies_requests_only_while_its_config_entry_exists(hosts: list[MeshHost]) -> None:
    host = hosts[0]
    host.register("legacy", host.application("legacy"))
    intention(host, "billing", "legacy")
    write(host, "terminating-gateway", "egress", Services=[{"Name": "legacy"}])
    host.envoy("terminating-gateway", "egress", acts_for="legacy")
    port = host.service("billing", "legacy")
    expect(host, port, "legacy")
    call_api(host.agent, "DELETE", "/v1/config/terminating-gateway/egress")
    expect(host, port, CLOSED)
    write(host, "terminating-gateway", "egress", Services=[{"Name": "legacy"}])
    expect(host, port, "legacy")


def test_wildcard_ingress_listener_exposes_only_services_with_the_listeners_protocol(hosts: list[MeshHost]) -> None:
    host, wildcard, named = hosts[0], new_port(), new_port()
    write(host, "service-defaults", "shop", Protocol="http")
    for name in ("admin", "shop"):
        intention(host, "edge", name)
        host.service(name)
    listeners = [
        {"Port": wildcard, "Protocol": "http", "Services": [{"Name": "*"}]},
        {"Port": named, "Protocol": "http", "Services": [{"Name": "shop", "Hosts": ["shop.example"]}]},
    ]
    write(host, "ingress-gateway", "edge", Listeners=listeners)
    host.envoy("ingress-gateway", "edge")
    expect(host, named, "shop", "shop.example")
    expect(host, wildcard, "shop", "shop.ingress.consul")
    assert host.get(wildcard, "admin.ingress.consul") == 404
    write(host, "service-defaults", "admin", Protocol="http")
    expect(host, wildcard, "admin", "admin.ingress.consul")
    call_api(host.agent, "DELETE", "/v1/config/service-defaults/admin")
    expect(host, wildcard, 404, "admin.ingress.consul")


def test_mesh_gateways_carry_requests_to_another_datacenter(hosts: list[MeshHost]) -> None:
    near, far = hosts
    intention(near, "reports", "archive")
    far.service("archive")
    far.envoy("mesh-gateway", "far-gateway")
    near.envoy("mesh-gateway", "near-gateway")
    port = near.service("reports", "archive", Datacenter="dc2", MeshGateway={"Mode": "local"})
    expect(near, port, "archive")
    call_api(near.agent, "PUT", "/v1/agent/service/deregister/near-gateway")
    expect(near, port, CLOSED)
