"""Sidecars at Consul's client agents get the same from our servers as from servers of their agent's version."""

import asyncio
import re
from contextlib import ExitStack

import pytest

from compat.real_consul.conftest import MESH
from compat.real_consul.fleet import XDS, client_agent
from compat.real_consul.proxy_configuration import configuration
from tests.kit.processes import MANAGEMENT, call_api, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

LOCAL, REMOTE = {"Mode": "local"}, {"Mode": "remote"}
LIMITS = {"MaxConnections": 77, "MaxPendingRequests": 88, "MaxConcurrentRequests": 99}
OVERRIDE = {"ConnectTimeoutMs": 30000, "Limits": LIMITS}
ENTRIES = (
    ("proxy-defaults", "global", {"MeshGateway": LOCAL, "Config": {"local_connect_timeout_ms": 1234}}),
    ("service-defaults", "api", {"Protocol": "http"}),
    ("service-defaults", "cache", {"Protocol": "grpc", "MeshGateway": REMOTE}),
    ("service-resolver", "db", {"Failover": {"*": {"Datacenters": ["dc2"]}}}),
)
UPSTREAM_CONFIGS = {
    "overriding": {"Overrides": [{"Name": "db", **OVERRIDE}, {"Name": "api", "MeshGateway": REMOTE}]},
    "defaulting": {"Defaults": {"ConnectTimeoutMs": 9000, "MeshGateway": REMOTE}},
}
"""By the service that has them. Consul knows them since 1.10."""
UPSTREAMS = [
    {"DestinationName": "db", "LocalBindPort": 9191},
    {"DestinationName": "api", "LocalBindPort": 9192},
    {"DestinationName": "cache", "LocalBindPort": 9193, "MeshGateway": {"Mode": "none"}},
]
SIDECARS = {
    "plain": {"Upstreams": UPSTREAMS},
    "overriding": {"Upstreams": UPSTREAMS},
    "defaulting": {"Upstreams": UPSTREAMS, "MeshGateway": {"Mode": "none"}},
}
TRANSPARENT = {"transparent": {"Mode": "transparent"}, "defaulting-transparent": {"Mode": "transparent"}}


def what_sidecars_get(stack, server, program, folder, is_before_1_10):
    """Starts a client agent with sidecars. Returns a function that reads what they get."""
    entries = list(ENTRIES)
    if not is_before_1_10:
        configs = UPSTREAM_CONFIGS | {"defaulting-transparent": UPSTREAM_CONFIGS["defaulting"]}
        entries += [("service-defaults", name, {"UpstreamConfig": config}) for name, config in configs.items()]
    wait_for("the CA has a root", lambda: call_api(server, "GET", "/v1/connect/ca/roots")["Roots"])
    for kind, name, fields in entries:
        call_api(server, "PUT", "/v1/config", {"Kind": kind, "Name": name, **fields})
    agent = client_agent(
        stack, [program], folder, f"host-of-{server.name}", MANAGEMENT, retry_join=[server.address],
        acl={"enabled": True, "tokens": {"agent": MANAGEMENT}}, ports={"grpc": XDS}, connect={"enabled": True},
        enable_central_service_config=True,
    )  # fmt: skip
    sidecars = SIDECARS if is_before_1_10 else SIDECARS | TRANSPARENT
    for name, proxy in sidecars.items():
        service = {"Name": name, "Port": 80, "Connect": {"SidecarService": {"Proxy": proxy}}}
        call_api(agent, "PUT", "/v1/agent/service/register", service)

    def read():
        found = {}
        for name in sidecars:
            found[name] = call_api(agent, "GET", f"/v1/agent/service/{name}-sidecar-proxy")["Proxy"]
        for name in ("db", "api", "cache"):
            chain = call_api(agent, "POST", f"/v1/discovery-chain/{name}", {"OverrideMeshGateway": LOCAL})["Chain"]
            modes = {each["Datacenter"]: each["MeshGateway"] for each in chain["Targets"].values()}
            found[name] = modes, chain.get("CustomizationHash")
        for name in () if is_before_1_10 else SIDECARS:  # Earlier agents lack the incremental form of xDS.
            names = asyncio.run(configuration(agent.address, XDS, f"{name}-sidecar-proxy", MANAGEMENT))
            found[f"Envoy of {name}"] = re.sub(rf"{re.escape(agent.address)}|[0-9a-f-]{{36}}", "…", str(names))
        return found

    return read


def compare(start, real, program, folder, is_before_1_10=False):
    with ExitStack() as stack:
        theirs, ours = (
            what_sidecars_get(stack, start(MESH, real=each), program, folder, is_before_1_10) for each in (real, False)
        )
        assert theirs()["plain"]["Upstreams"][1]["Config"]["protocol"] == "http"

        def are_equal():
            assert ours() == theirs()
            return True

        wait_for("the sidecars get the same", are_equal)


def test_sidecars_get_the_same_upstreams_and_central_settings_as_from_consuls_servers(start, consul, tmp_path):
    compare(start, True, consul, tmp_path)


def test_sidecars_of_an_old_consul_get_the_same_upstreams_and_central_settings_as_from_its_servers(
    start, old_consul, tmp_path
):
    compare(start, old_consul, old_consul.program, tmp_path, old_consul.release < (1, 10))
