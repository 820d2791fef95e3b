"""An idle agent of Consul calls our servers no more often than Consul's, and writes nothing."""

import re
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from http.client import HTTPException
from pathlib import Path

import pytest

from compat.real_consul.fleet import XDS, client_agent, register
from tests.kit.processes import AgentProcess, call_api, wait_for, wait_for_log

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

WATCHES = [
    {"type": "key", "key": "a"},
    {"type": "keyprefix", "prefix": "none/"},
    {"type": "services"},
    {"type": "nodes"},
    {"type": "service", "service": "web"},
    {"type": "checks", "state": "critical"},
]
CACHED = [
    "catalog/services", "catalog/service/web", "health/service/web", "health/connect/db", "health/ingress/db",
    "discovery-chain/db",
]  # fmt: skip
FOLLOWED = [
    "acl/token/self", "acl/tokens", "session/list", "connect/intentions", "connect/ca/roots",
    "config/service-defaults", "query", "catalog/gateway-services/ingress-gateway",
    "agent/connect/ca/leaf/web", "health/service/none",
]  # fmt: skip
"""By blocking queries, one after the other."""


def follow(agent: AgentProcess, path: str, started: threading.Semaphore) -> None:
    """Until the agent ends."""
    with suppress(OSError, HTTPException):
        index = agent.request("GET", f"/v1/{path}").headers["x-consul-index"]
        started.release()
        while True:
            target = f"/v1/{path}{'&' if '?' in path else '?'}index={index}"
            index = agent.request("GET", target, timeout_s=1200).headers.get("x-consul-index", index)


def idle_agent(stack: ExitStack, consul: str, server: AgentProcess, folder: Path) -> AgentProcess:
    """With two sidecars, a gateway of each kind, watches, cached reads and blocking queries."""
    acl = {"enabled": True, "token_ttl": "1h", "policy_ttl": "1h", "tokens": {"default": server.token}}
    agent = client_agent(
        stack, [consul], folder, f"host-of-{server.name}", server.token,
        retry_join=[server.address], acl=acl, ports={"grpc": XDS}, disable_coordinates=True,
        telemetry={"prometheus_retention_time": "1h"}, watches=[{**watch, "args": ["true"]} for watch in WATCHES],
    )  # fmt: skip
    listeners = [{"Port": 8080, "Services": [{"Name": "db"}]}]
    for entry in (
        {"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "local"}},
        {"Kind": "ingress-gateway", "Name": "ingress-gateway", "TLS": {"Enabled": True}, "Listeners": listeners},
        {"Kind": "terminating-gateway", "Name": "terminating-gateway", "Services": [{"Name": "legacy"}]},
    ):
        call_api(agent, "PUT", "/v1/config", entry)
    register(agent, "web", server.token, upstream="db")
    register(agent, "db", server.token)
    for kind in ("mesh-gateway", "ingress-gateway", "terminating-gateway"):
        call_api(agent, "PUT", "/v1/agent/service/register", {"Name": kind, "Kind": kind, "Port": 8443})
    for path in CACHED:
        call_api(agent, "GET", f"/v1/{path}?cached")
    started = threading.Semaphore(0)
    for path in FOLLOWED:
        threading.Thread(target=follow, args=(agent, path, started), daemon=True).start()
        assert started.acquire(timeout=60), f"{path} has no index"
    return agent


def calls_of(agent: AgentProcess) -> int:
    """By both protocols, as the agent counts them."""
    metrics = agent.request("GET", "/v1/agent/metrics?format=prometheus").body.decode()
    names = ("consul_client_rpc", "consul_grpc_client_request_count")
    counts = [sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", metrics, re.M))) for name in names]
    assert all(counts), f"{agent.name} does not count {names}"
    return int(sum(counts))


def test_idle_consul_agent_makes_no_more_rpcs_to_our_server_than_to_a_consul_server(
    consul: str, start: Callable[..., AgentProcess], tmp_path: Path
) -> None:
    with ExitStack() as stack:
        servers = [start("-hcl=disable_coordinates = true", real=real) for real in (True, False)]
        agents = [idle_agent(stack, consul, server, tmp_path) for server in servers]

        def is_as_quiet() -> bool:
            """Anti-entropy makes a few calls each minute, at a moment of its own: another window is tried then."""
            before = list(map(calls_of, agents))
            servers[0].request("GET", f"/v1/kv/a?index={2**32}&wait=10s", timeout_s=60)
            theirs, ours = (calls_of(agent) - count for agent, count in zip(agents, before, strict=True))
            print(f"calls in 10 s: {theirs} with Consul's server, {ours} with ours")
            return ours <= theirs <= 5

        wait_for("both agents are idle", is_as_quiet, 90)


def test_anti_entropy_sync_of_unchanged_services_adds_no_raft_log_entry(
    consul: str, start: Callable[..., AgentProcess], tmp_path: Path
) -> None:
    server = start("-hcl=disable_coordinates = true", real=False)
    services = [
        {"name": "bare", "check": {"ttl": "1h"}},
        {"name": "empty", "tags": [], "meta": {}},
        {"name": "full", "tags": ["a"], "meta": {"a": "b"}, "address": "10.0.0.1", "weights": {"passing": 3}},
        {"name": "proxy", "kind": "connect-proxy", "port": 1, "proxy": {"destination_service_name": "bare"}},
        {"name": "gateway", "kind": "mesh-gateway", "port": 2},
    ]
    with ExitStack() as stack:
        agent = client_agent(
            stack, [consul], tmp_path, "host", server.token, retry_join=[server.address], services=services,
            acl={"enabled": True, "tokens": {"default": server.token}}, disable_coordinates=True, log_level="debug",
        )  # fmt: skip

        def writes_of_sync() -> int:
            """A new agent token causes a full sync. Only the proxy, with its empty upstreams, may be sent again."""
            secret = call_api(server, "PUT", "/v1/acl/token", {"Policies": [{"Name": "global-management"}]})["SecretID"]
            before, known = applied_index(server), len(agent.log())
            call_api(agent, "PUT", "/v1/agent/token/agent", {"Token": secret})
            whole_sync = re.compile("Skipping remote check.*(Check in sync|Synced check)", re.S)
            log = wait_for_log(lambda: agent.log()[known:], whole_sync)
            return applied_index(server) - before + len(re.findall("Synced service: service=(?!proxy)", log))

        wait_for("all services are registered", lambda: len(call_api(server, "GET", "/v1/catalog/services")) == 6)
        wait_for("a sync writes nothing", lambda: writes_of_sync() == 0)  # at first, certificates are signed


def applied_index(server: AgentProcess) -> int:
    return int(call_api(server, "GET", "/v1/agent/self")["Stats"]["raft"]["applied_index"])
