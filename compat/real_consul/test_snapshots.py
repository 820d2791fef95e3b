"""A snapshot of one is restored by the other, which then says the same."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from compat.real_consul.later_fields import entry_for_1_12, shared_fields
from compat.real_consul.variations import NO_NULL, Maker
from pyconsul.acl.builtin import RESERVED_PREFIX
from tests.kit.processes import AgentProcess, wait_for
from tests.support.paths import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.storage]  # Consul may have to be built

KEPT = ROOT / "tests/unit/state/archive/data/entries116.json"
KINDS = (
    "proxy-defaults", "mesh", "service-defaults", "service-resolver", "service-splitter", "service-router",
    "service-intentions", "ingress-gateway", "terminating-gateway",
)  # fmt: skip
SERVICE = {"ID": "web1", "Service": "web", "Port": 80, "Tags": ["a"], "Weights": {"Passing": 3, "Warning": 1}}
CHECK = {"CheckID": "c1", "Name": "c", "Status": "passing", "ServiceID": "web1"}
SOURCE, POLICY = {"Name": "db", "Action": "allow"}, {"Name": "p1"}
WRITES: tuple[tuple[str, str, Any], ...] = (
    ("PUT", "/v1/kv/dir/text?flags=42", "a value"),
    ("PUT", "/v1/kv/empty", ""),
    ("PUT", "/v1/catalog/register", {"Node": "out", "Address": "10.0.0.1", "Service": SERVICE, "Check": CHECK}),
    ("POST", "/v1/query", {"Name": "q1", "Service": {"Service": "web", "OnlyPassing": True}}),
    ("PUT", "/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
    (
        "PUT",
        "/v1/config",
        {"Kind": "service-intentions", "Name": "web", "Sources": [{"Name": "db", "Action": "allow"}]},
    ),
    ("PUT", "/v1/acl/policy", {"Name": "p1", "Rules": 'key_prefix "a" { policy = "read" }'}),
    (
        "PUT",
        "/v1/acl/role",
        {"Name": "r1", "Policies": [{"Name": "p1"}], "ServiceIdentities": [{"ServiceName": "web"}]},
    ),
    ("PUT", "/v1/acl/token", {"Roles": [{"Name": "r1"}], "Policies": [POLICY]}),
)
ASKED = (
    "/v1/kv/?recurse", "/v1/session/list", "/v1/health/service/web", "/v1/catalog/service/web", "/v1/health/node/out",
    "/v1/query", "/v1/config/service-defaults", "/v1/config/service-intentions", "/v1/connect/intentions",
    "/v1/connect/ca/roots", "/v1/connect/ca/configuration", "/v1/acl/policies", "/v1/acl/roles", "/v1/acl/tokens",
)  # fmt: skip


def fill(agent: AgentProcess) -> None:
    for method, path, body in WRITES:
        data = body if isinstance(body, str) else json.dumps(body)
        answer = agent.request(method, path, data.encode())
        assert answer.status == 200, (path, answer)
    made = agent.request("PUT", "/v1/session/create", b'{"Behavior": "delete", "LockDelay": "1s"}').json()["ID"]
    assert agent.request("PUT", f"/v1/kv/locked?acquire={made}", b"x").json() is True


def answers(agent: AgentProcess) -> dict[str, Any]:
    found = {path: shared_fields(agent.request("GET", path)) for path in ASKED}
    # Consul 1.12 has other built-in policies.
    found["/v1/acl/policies"] = [each for each in found["/v1/acl/policies"] if RESERVED_PREFIX not in each["ID"]]
    return found


@pytest.mark.parametrize("from_consul", [True, False])
def test_consul_and_pyconsul_restore_each_others_snapshots(
    start: Callable[..., AgentProcess], from_consul: bool
) -> None:
    old, new = start(real=from_consul), start(real=not from_consul)
    fill(old)
    before = answers(old)
    assert new.request("PUT", "/v1/snapshot", old.request("GET", "/v1/snapshot").body).status == 200

    def says_the_same() -> bool:
        assert answers(new) == before
        return True

    wait_for("the same answers", says_the_same)


def config_entries() -> dict[str, list[dict[str, Any]]]:
    """The kinds and fields that Consul 1.12 has, by kind, in an order in which it takes them."""
    found = json.loads(KEPT.read_text())["config_entries"]
    return {kind: list(map(entry_for_1_12, entries)) for kind, entries in found.items() if kind in KINDS}


def said(agent: AgentProcess) -> Any:
    """Of config entries, without what each program sets by itself, and without what is empty."""
    own = ("CreateIndex", "ModifyIndex")

    def plain(value: Any) -> Any:
        if isinstance(value, list):
            return [plain(item) for item in value]
        if not isinstance(value, dict):
            return value
        fields = {name: plain(item) for name, item in value.items() if name not in own}
        return {name: item for name, item in fields.items() if item not in (None, "", False, {})}

    found = {kind: plain(agent.request("GET", f"/v1/config/{kind}").json()) for kind in config_entries()}
    for entry in found["mesh"]:
        entry.pop("Name", "")
    return found


@pytest.mark.parametrize("from_consul", [True, False])
def test_config_entries_round_trip_through_snapshots(start: Callable[..., AgentProcess], from_consul: bool) -> None:
    old, new = start(real=from_consul), start(real=not from_consul)
    legacy = {"SourceName": "old", "DestinationName": "db", "Action": "allow", "Meta": {"a": "b"}}
    assert old.request("POST", "/v1/connect/intentions", json.dumps(legacy).encode()).status == 200
    for kind, entries in config_entries().items():
        for entry in entries:
            if (kind, entry.get("Name")) != ("service-intentions", "db"):
                answer = old.request("PUT", "/v1/config", json.dumps(entry).encode())
                assert answer.status == 200, (entry, answer)
    before = said(old)
    for giver, taker in ((old, new), (new, old)):
        assert taker.request("PUT", "/v1/snapshot", giver.request("GET", "/v1/snapshot").body).status == 200
        assert said(taker) == before


def test_consul_restores_our_snapshots_with_fuzzed_config_entries_unchanged(start: Callable[..., AgentProcess]) -> None:
    theirs, ours = start(real=True), start()
    for seed in range(20):
        vary = Maker(seed).vary
        for kind, entries in config_entries().items():
            for entry in entries:
                odd = vary(entry, 3, NO_NULL) | {"Kind": kind}
                ours.request("PUT", "/v1/config", json.dumps(odd).encode())
        assert theirs.request("PUT", "/v1/snapshot", ours.request("GET", "/v1/snapshot").body).status == 200
        assert said(theirs) == said(ours), seed
