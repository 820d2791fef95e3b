"""``pyconsul migrate -agents``: what it says before it begins. The move itself is in compat/real_consul."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from pyconsul.version import BUILD_TAG
from pyconsul_cli.command import Context
from pyconsul_cli.migration import cutover
from tests.unit.cli.canned_agent import CannedAgent, Run

CONSUL = "1.16.1:98e0a3e5"


class Cluster(CannedAgent):
    """Its first server, which is the leader."""

    def __init__(self, name: str, build: str, agents: dict[str, str]) -> None:
        super().__init__()
        self.names = [f"{name}{number}" for number in (1, 2, 3)]
        self.self: dict[str, Any] = {
            "Config": {"Server": True, "NodeName": self.names[0], "Datacenter": "dc1"},
            "Stats": {
                "consul": {"leader": "true", "acl": "disabled"},
                "raft": {"term": "2", "applied_index": "9", "last_log_index": "9"},
            },
            "DebugConfig": {
                "AutoConfig": {"Authorizer": {"Enabled": False}},
                "LeaveDrainTime": "5s",
                "TLS": {"InternalRPC": {"VerifyIncoming": False, "VerifyOutgoing": False}},
            },
        }
        self.members = [
            *(self.member(each, role="consul", port="8300", build=build) for each in self.names),
            *(self.member(each, role="node", build=version) for each, version in agents.items()),
        ]
        self.says("GET /v1/agent/self", self.self)
        self.says("GET /v1/agent/members", self.members)
        self.says("GET /v1/status/leader", "10.0.0.1:8300")
        self.says("GET /v1/catalog/datacenters", ["dc1"])
        self.says("GET /v1/operator/keyring", b"* a: Keyring is empty (encryption not enabled)", 500)
        self.says("GET /v1/operator/raft/configuration", {"Servers": [{"Node": n, "Voter": True} for n in self.names]})
        for kind in ("service-defaults", "proxy-defaults"):
            self.says(f"GET /v1/config/{kind}", [])
        self.says("GET /v1/config/api-gateway", b"invalid config entry kind", 400)

    def member(self, name: str, **tags: str) -> dict[str, Any]:
        return {"Name": name, "Addr": "127.0.0.1", "Port": 8301, "Status": 1, "Tags": tags}


@pytest.fixture
def two() -> Iterator[tuple[Cluster, Cluster]]:
    both = Cluster("old", CONSUL, {"web1": CONSUL, "web2": "1.15.4:0"}), Cluster("new", BUILD_TAG, {})
    yield both
    for each in both:
        each.close()


def test_what_would_stop_is_named_before_anything_is_done(two: tuple[Cluster, Cluster], run: Run) -> None:
    old, new = two
    old.says("GET /v1/catalog/datacenters", ["dc1", "dc2"])
    old.says("GET /v1/config/api-gateway", [{"Kind": "api-gateway", "Name": "edge"}])
    old.says(
        "GET /v1/config/service-defaults",
        [
            {"Kind": "service-defaults", "Name": "api", "Protocol": "http"},
            {"Kind": "service-defaults", "Name": "web", "Mode": "transparent"},
        ],
    )
    old.says("GET /v1/peerings", [{"Name": "east"}])
    old.self["DebugConfig"]["AutoConfig"]["Authorizer"]["Enabled"] = True
    old.says("GET /v1/agent/self", old.self)
    code, out, err = run("migrate", f"-from=http://{old.address}", "-agents", stdin=b"n\n", environ=new.environ)
    assert (code, err) == (1, "Nothing was changed.\n")
    assert out.splitlines()[:-1] == [
        f"Source: http://{old.address}, 3 servers, 2 client agents",
        f"Target: http://{new.address}, 3 servers, 0 client agents",
        "This will not work afterwards:",
        "  datacenter 'dc2' cannot be asked until the new servers join it: see the command join -wan",
        "  api-gateway 'edge': API gateways get no routes",
        "  service-defaults 'web': transparent proxies do not work",
        "  agents with auto_config get no configuration when they start: set auto_config.authorization here, too",
        "  peering 'east' does not work",
        "  agent 'web2' is of version 1.15.4: start it with 1.16 before",
        "",
    ]
    assert not [request for each in two for request in each.requests if not request.startswith("GET")]


def test_what_makes_it_impossible_is_said(two: tuple[Cluster, Cluster], run: Run) -> None:
    old, new = two

    def refusal() -> str:
        code, out, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
        assert (code, out) == (1, "")
        return err

    ring = {"WAN": False, "Keys": {"a": 3}}
    new.says("GET /v1/operator/keyring", [{"WAN": True, "Keys": {"b": 3}}, ring])
    assert "gossip keys" in refusal()
    new.says("GET /v1/agent/members", [*new.members, new.member("web1", role="consul", port="8300", build=BUILD_TAG)])
    assert "both clusters have a node 'web1'" in refusal()
    new.self["DebugConfig"]["TLS"]["InternalRPC"]["VerifyIncoming"] = True
    new.says("GET /v1/agent/self", new.self)
    assert "differ in verify_incoming" in refusal()
    new.self["Stats"]["consul"]["acl"] = "enabled"
    new.says("GET /v1/agent/self", new.self)
    assert "has access control" in refusal()
    new.self["Config"]["Datacenter"] = "dc2"
    new.says("GET /v1/agent/self", new.self)
    assert "is in datacenter 'dc1'" in refusal()
    new.says("GET /v1/status/leader", "")
    assert "has no leader yet" in refusal()
    new.says("GET /v1/agent/members", new.members[1:])
    assert "has 2 servers" in refusal()
    old.says("GET /v1/agent/members", old.members[1:])
    assert "3 voting servers, and 2 are alive" in refusal()
    old.self["Stats"]["consul"]["leader"] = "false"
    old.says("GET /v1/agent/self", old.self)
    assert "is not the leader of its cluster: name the one at 10.0.0.1:8300" in refusal()
    new.says("GET /v1/agent/members", old.members)
    assert "of the same kind" in refusal()
    old.self["Config"]["Server"] = False
    old.says("GET /v1/agent/self", old.self)
    assert "is a client agent: name a server" in refusal()


def test_a_server_that_cannot_be_asked_leaves_by_hand(
    two: tuple[Cluster, Cluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    old.says("GET /v1/kv/", [])
    for cluster in two:
        cluster.says("GET /v1/snapshot", b"the state")
        cluster.says("PUT /v1/snapshot", b"")
    out = Context.out

    def obey(context: Context, text: str) -> None:
        out(context, text)
        if "Run there: consul leave" in text:
            del old.names[1]
            left = [{"Node": name, "Voter": True} for name in old.names]
            old.says("GET /v1/operator/raft/configuration", {"Servers": left})

    monkeypatch.setattr(Context, "out", obey)
    code, said, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
    assert code == 1
    assert said.count("leaves. The others go on.") == said.count("Run there") == 2
    # The leader cannot be asked, either.
    assert "Nothing has moved. To go on as before, start these again, in this order: old2, old3. " in err


def test_a_state_that_takes_too_long_to_copy_is_noticed_before_anybody_leaves(
    two: tuple[Cluster, Cluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    old.says("GET /v1/snapshot", b"the state")
    new.says("PUT /v1/snapshot", b"")

    def refusal() -> str:
        code, _, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
        assert code == 1
        return err

    monkeypatch.setattr(cutover, "GRACE_S", 0.0)
    assert "the target would forget the agents" in refusal()
    old.self["DebugConfig"]["LeaveDrainTime"] = "0s"
    old.says("GET /v1/agent/self", old.self)
    assert 'start it with performance { leave_drain_time = "1s" }' in refusal()
    assert not [request for request in old.requests if not request.startswith("GET")]
