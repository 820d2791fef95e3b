"""Consul and pyconsul as neighbours: each answers for the other's datacenter as that one does itself."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from compat.real_consul.later_fields import shared_fields
from tests.kit.processes import MANAGEMENT, AgentProcess, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

SETTINGS = f'acl {{ default_policy = "deny" tokens {{ default = "{MANAGEMENT}" }} }}'
ALIKE = (
    "/v1/kv/a?recurse", "/v1/kv/?keys", "/v1/kv/a?raw", "/v1/kv/nothing", "/v1/session/list", "/v1/catalog/services",
    "/v1/catalog/nodes", "/v1/catalog/node/n1", "/v1/catalog/service/web", "/v1/health/service/web?passing",
    "/v1/health/node/n1", "/v1/health/state/any", "/v1/health/connect/db", "/v1/query", "/v1/query/near/explain",
    "/v1/config/service-defaults", "/v1/config/service-defaults/web", "/v1/acl/policies", "/v1/acl/tokens",
    "/v1/acl/roles", "/v1/coordinate/nodes", "/v1/status/leader", "/v1/operator/raft/configuration",
    "/v1/kv/a?keys&seperator=/", "/v1/coordinate/nodes?segment=other",
    "/v1/query/near/execute?limit=1&connect=false", "/v1/connect/ca/roots?pem=true",
    "/v1/config/service-defaults?filter=Name==z", "/v1/health/service/web?near=n1&cached",
    "/v1/connect/intentions/check?source=default/a&destination=b",
    "/v1/acl/token/00000000-0000-0000-0000-000000000002?expanded",
)  # fmt: skip


def written(dc: str) -> list[tuple[str, str, Any]]:
    """What is there, with something of each kind."""
    node = {"Node": "n1", "Address": "10.0.0.1", "Datacenter": dc}
    check = {"CheckID": "c", "Name": "c", "ServiceID": "web", "Status": "passing"}
    proxy = {"Service": "db-proxy", "Kind": "connect-proxy", "Port": 81, "Proxy": {"DestinationServiceName": "db"}}
    return [
        ("PUT", "/v1/kv/a", "1"),
        ("PUT", "/v1/kv/a/b?flags=3", "2"),
        ("PUT", "/v1/catalog/register", {**node, "Service": {"Service": "web", "Port": 80}, "Check": check}),
        ("PUT", "/v1/catalog/register", {**node, "Service": proxy}),
        ("PUT", "/v1/session/create", {"Node": "n1", "NodeChecks": [], "Name": "s"}),
        ("PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": "t", "Value": "dA=="}}]),
        ("POST", "/v1/query", {"Name": "near", "Service": {"Service": "web"}}),
        ("PUT", "/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
        ("PUT", "/v1/acl/policy", {"Name": "p", "Rules": 'key "a" { policy = "read" }'}),
        ("PUT", "/v1/acl/token", {"Policies": [{"Name": "p"}]}),
    ]


@pytest.mark.parametrize("far_is_real", [True, False], ids=["Consul is asked", "Consul asks"])
def test_reads_forwarded_between_consul_and_pyconsul_datacenters_match_direct_reads(
    start: Callable[..., AgentProcess], far_is_real: bool
) -> None:
    near = start("-hcl", SETTINGS, "-datacenter=dc1", real=not far_is_real)
    far = start("-hcl", SETTINGS, "-datacenter=dc2", f"-retry-join-wan={near.address}", real=far_is_real)
    wait_for("they know each other", lambda: near.request("GET", "/v1/status/leader?dc=dc2").status == 200)

    def through(path: str) -> str:
        return f"{path}{'&' if '?' in path else '?'}dc=dc2"

    for method, path, body in written("dc2"):
        data = body.encode() if isinstance(body, str) else json.dumps(body).encode()
        # What belongs to the primary datacenter is changed there: each of the two is one.
        asked = far if path.startswith(("/v1/acl", "/v1/config")) else near
        answer = asked.request(method, path if asked is far else through(path), data)
        assert answer.status == 200, (path, answer)
    for path in ALIKE:
        itself, other = far.request("GET", path), near.request("GET", through(path))
        assert other.status == itself.status, path
        if itself.headers.get("content-type") == "application/json":
            assert shared_fields(other) == shared_fields(itself), path
        else:
            assert other.body == itself.body, path
