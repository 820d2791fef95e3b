"""``pyconsul migrate -agents``: what it says before it begins. The move itself is in compat/real_consul."""

import json
import math
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.client.http.client import Client
from pyconsul.client.http.settings import Settings
from pyconsul.config.build import validate_files
from pyconsul.model.config_fields import KINDS
from pyconsul.state.archive.state_reader import SKIPPED
from pyconsul.system.retry import RetryPolicy
from pyconsul.testing.memory_server import server
from pyconsul.version import BUILD_TAG
from pyconsul_cli.command import Context
from pyconsul_cli.migration import arrival, cluster, cutover, preflight, servers, state_check
from pyconsul_cli.migration.agent_probe import RpcProbe
from pyconsul_cli.migration.settings import DEFAULTS, paths_of, read_settings
from pyconsul_cli.migration.settings_check import compare_settings
from pyconsul_cli.migration.verdict import Verdict
from tests.unit.cli.canned_agent import CannedAgent, Run

CONSUL = "1.16.1:98e0a3e5"
KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="
UNASKED = "are unknown, because their HTTP API cannot be asked from here: see that they are those of"


def debug_config(layout: int = 0, **given: Any) -> dict[str, Any]:
    """``layout``: 0 for that of today, -1 for the oldest. ``given``: by keys, with ``__`` for dots."""
    values = [*DEFAULTS.items(), *((key.replace("__", "."), value) for key, value in given.items())]
    return {paths[layout]: value for key, value in values if (paths := paths_of(key))}


class CannedCluster(CannedAgent):
    """Its first server, which is the leader."""

    def __init__(self, name: str, build: str, agents: dict[str, str]) -> None:
        super().__init__()
        self.names = [f"{name}{number}" for number in (1, 2, 3)]
        self.members = [
            *(self.member(each, role="consul", port=f"830{each[-1]}", build=build) for each in self.names),
            *(self.member(each, role="node", build=version) for each, version in agents.items()),
        ]
        self.self: dict[str, Any] = {
            "Config": {"Server": True, "NodeName": self.names[0]},
            "Member": self.members[0],
            "Stats": {"consul": {"leader": "true"}, "raft": {"applied_index": "9", "last_log_index": "9"}},
        }
        self.configure()
        self.says("GET /v1/agent/members", self.members)
        self.says("GET /v1/status/leader", "127.0.0.1:8301")
        self.says("GET /v1/catalog/datacenters", ["dc1"])
        self.says("GET /v1/operator/keyring", b"* a: Keyring is empty (encryption not enabled)", 500)
        self.says("GET /v1/operator/raft/configuration", {"Servers": [{"Node": n, "Voter": True} for n in self.names]})
        self.says("GET /v1/connect/ca/configuration", {"Provider": "consul"})
        self.says("GET /v1/snapshot", b"the state")
        self.says("POST /v1/internal/acl/authorize", [])
        self.says("GET /v1/acl/replication", {"Enabled": False})
        for path in ("session/list", "catalog/nodes", *(f"config/{kind}" for kind in KINDS)):
            self.says(f"GET /v1/{path}", [])
        for each in self.names:
            self.says(f"GET /v1/catalog/node/{each}", {"Services": {"consul": {"Service": "consul"}}})
        self.says("GET /v1/config/api-gateway", b"invalid config entry kind", 400)

    def member(self, name: str, **tags: str) -> dict[str, Any]:
        return {"Name": name, "Addr": "127.0.0.1", "Port": 8301, "Status": 1, "Tags": tags}

    def configure(self, layout: int = 0, **given: Any) -> None:
        self.self["DebugConfig"] = debug_config(layout, **given)
        self.says("GET /v1/agent/self", self.self)


@pytest.fixture(autouse=True)
def without_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """These clusters have only an HTTP port, and no real snapshots."""
    monkeypatch.setattr(state_check, "restore_warnings", lambda *_: [])
    monkeypatch.setattr(preflight, "silent_members", lambda *_: [])
    monkeypatch.setattr(RpcProbe, "run", lambda *_, **__: Verdict())


@pytest.fixture
def two() -> Iterator[tuple[CannedCluster, CannedCluster]]:
    both = CannedCluster("old", CONSUL, {"web1": CONSUL, "web2": "1.15.4:0"}), CannedCluster("new", BUILD_TAG, {})
    yield both
    for each in both:
        each.close()


def test_migrate_agents_lists_what_would_stop_working_before_asking_for_confirmation(
    two: tuple[CannedCluster, CannedCluster], run: Run
) -> None:
    old, new = two
    old.says("GET /v1/catalog/datacenters", ["dc1", "dc2"])
    old.says("GET /v1/peerings", [{"Name": "east"}])
    old.says("GET /v1/catalog/node/old2", {"Services": {"b1": {"Service": "billing"}}})
    old.says("GET /v1/session/list", [{"ID": n, "Name": "", "Node": n[:4]} for n in ("old3-id", "web1-id")])
    old.says("GET /v1/agent/members", [*old.members, {**old.member("web3"), "Status": cluster.FAILED}])
    old.configure(limits__kv_max_value_size=1_000_000)
    words = "migrate", f"-from=http://{old.address}", "-agents"
    code, out, err = run(*words, stdin=b"n\n", environ=new.environ)
    assert (code, err) == (1, "Nothing was changed.\n")
    assert out.splitlines()[:-1] == [
        f"Source: http://{old.address}, 3 servers, 2 client agents",
        f"Target: http://{new.address}, 3 servers, 0 client agents",
        "This will not work afterwards:",
        "  limits.kv_max_value_size is 1000000 at the old servers, and 524288 at new1",
        "  datacenter 'dc2' cannot be asked until the new servers join it: see the command join -wan",
        "  peering 'east' does not work",
        "  failed members do not follow, until you join them later: web3",
        "  agents of version 1.15.4 are untested, unlike 1.7, 1.8, 1.10, 1.12, 1.16: web2",
        "  service 'billing' on old2 ends with that server: register it at a client agent",
        "  the sessions of old3 end with that server, and so do their locks: old3-id",
        "This could not be checked:",
        f"  the settings of old2, old3 {UNASKED} old1, or set their client_addr",
        f"  the settings of new2, new3 {UNASKED} new1, or set their client_addr",
        "",
    ]
    code, checked, _ = run(*words, "-check", "-overwrite", environ=new.environ)
    assert code == 2 and checked.splitlines()[:-1] == out.splitlines()[:-2]
    assert not [request for each in two for request in each.requests if not request.startswith("GET")]


@pytest.mark.access_control
@pytest.mark.parametrize("layout", [0, -1], ids=["today", "before 1.11"])
@pytest.mark.parametrize(
    ("key", "value", "blocks"),
    [
        ("acl.default_policy", "deny", True),
        ("acl.down_policy", "deny", True),
        ("acl.enable_key_list_policy", True, True),
        ("auto_config.authorization.enabled", True, True),
        ("auto_encrypt.allow_tls", True, True),
        ("domain", "example.", True),
        ("encrypt_verify_outgoing", False, True),
        ("tls.internal_rpc.verify_incoming", True, True),
        ("tls.internal_rpc.verify_outgoing", True, True),
        ("tls.internal_rpc.verify_server_hostname", True, True),
        ("limits.request_limits.mode", "enforcing", False),
        ("limits.rpc_max_conns_per_client", 0, False),
        ("limits.txn_max_req_len", 600_000, False),
        ("session_ttl_min", "1s", False),
        ("tls.internal_rpc.tls_min_version", "TLSv1_3", False),
    ],
)
def test_a_setting_that_only_the_old_servers_have_blocks_the_migration_or_is_reported_as_lost(
    layout: int, key: str, value: Any, blocks: bool
) -> None:
    old = read_settings(debug_config(layout, acl__enabled=True, **{key.replace(".", "__"): value}))
    verdict = compare_settings(old, read_settings(debug_config(acl__enabled=True)), "new1")
    [line] = verdict.blockers + verdict.losses
    assert line.startswith(f"{key} is {json.dumps(value)} at the old servers") and bool(verdict.blockers) == blocks
    assert compare_settings(old, old, "new1") == Verdict()


def test_legacy_debug_config_is_read_and_unreadable_settings_are_reported() -> None:
    new = read_settings(debug_config(limits__kv_max_value_size=1 << 20, auto_encrypt__allow_tls=True))
    assert compare_settings(read_settings(debug_config()), new, "new1") == Verdict()
    assert read_settings({"VerifyIncoming": True, "VerifyIncomingRPC": False})["tls.internal_rpc.verify_incoming"]
    unknown = compare_settings(read_settings({"TLS": None, "AutoConfig": []}), new, "new1")
    assert not unknown.blockers and any(line.startswith("acl.enabled cannot be compared") for line in unknown.losses)


def test_migrate_agents_reports_each_unmet_precondition_and_writes_nothing(
    two: tuple[CannedCluster, CannedCluster], run: Run
) -> None:
    old, new = two

    def refusal() -> str:
        code, _, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
        assert code == 1 and not [each for each in old.requests + new.requests if each.startswith("PUT")]
        return err

    ring = {"WAN": False, "Keys": {"a": 3}, "NumNodes": 3}
    new.says("GET /v1/operator/keyring", [{"WAN": True, "Keys": {"b": 3}}, ring])
    old.says("GET /v1/connect/ca/configuration", {"Provider": "vault"})
    old.configure(datacenter="dc2", serf_lan_allowed_cidrs=["10.0.0.0/8"])
    all_at_once = refusal()
    for words in ("gossip keys of", "provider is 'vault'", 'datacenter is "dc2"', "excludes new1, new2, new3"):
        assert words in all_at_once
    old.says("GET /v1/operator/keyring", [{**ring, "NumNodes": 5}])
    assert "not all members have all gossip keys" in refusal()
    new.says("GET /v1/agent/members", [*new.members, new.member("web1", role="consul", port="8300", build=BUILD_TAG)])
    assert "both clusters have a node 'web1'" in refusal()
    new.says("GET /v1/status/leader", "")
    assert "has no leader yet" in refusal()
    new.says("GET /v1/agent/members", new.members[1:])
    assert "has 2 servers" in refusal()
    old.says("GET /v1/agent/members", old.members[1:])
    assert "3 voting servers, and 2 are alive" in refusal()
    old.self["Stats"]["consul"]["leader"] = "false"
    old.configure(acl__enabled=True)
    old.says("GET /v1/status/leader", "127.0.0.1:8302")
    assert "is not the leader of its cluster: name the HTTP address of old2, at 127.0.0.1" in refusal()
    old.says("POST /v1/internal/acl/authorize", [{"Resource": "node", "Allow": False}])
    assert "lacks rights: write on node" in refusal()
    new.says("GET /v1/agent/self", old.self)
    assert "of the same kind" in refusal()
    old.self["Config"]["Server"] = False
    old.configure()
    assert "is a client agent: name a server" in refusal()


@pytest.mark.storage
@pytest.mark.parametrize("way", ["-agents", "-snapshot"])
def test_migration_to_an_old_consul_is_refused_if_it_cannot_restore_a_config_entry(run: Run, way: str) -> None:
    ours, old = CannedCluster("new", BUILD_TAG, {"web1": BUILD_TAG, "web2": CONSUL}), CannedCluster("old", "1.8.7:", {})
    ours.says("GET /v1/config/service-router", [{"Kind": "service-router", "Name": "db"}])
    with server() as real, Client(Settings(real.url)) as client:
        entry = {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Action": "deny"}]}
        client.put("/v1/config", body=json.dumps(entry).encode())
        ours.says("GET /v1/snapshot", client.get("/v1/snapshot").body)
    code, out, err = run("migrate", f"-to=http://{old.address}", way, "-overwrite", environ=ours.environ)
    for each in (ours, old):
        each.close()
    assert code == 1 and "Consul 1.8.7 cannot restore config entries of the kind service-intentions" in err
    assert "fields that Consul 1.8.7 lacks: service-router 'db'" in out
    for words in ("start Consul in the place of web1", "newer than the servers of 1.8.7: web2"):
        assert (words in err) == (way == "-agents")
    assert all(request.startswith("GET") for request in old.requests)


@pytest.mark.storage
def test_migrate_check_prints_restore_warnings_without_restoring(
    two: tuple[CannedCluster, CannedCluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    warnings = [f"{SKIPPED}1 ChunkingState"]
    monkeypatch.setattr(state_check, "restore_warnings", lambda *_: warnings)
    words = "migrate", f"-from=http://{old.address}", "-snapshot", "-check"
    verdict = "The move is possible. Nothing was changed.\n"
    assert run(*words, environ=new.environ) == (0, f"Note: {warnings[0]}\n{verdict}", "")
    warnings.append("an intention is left out")
    code, out, _ = run(*words, environ=new.environ)
    assert code == 2 and "afterwards:\n  an intention is left out\n" in out
    assert all(request.startswith("GET") for request in new.requests)


def test_migrate_agents_refuses_consul_1_19_and_names_the_way_that_works(
    two: tuple[CannedCluster, CannedCluster], run: Run
) -> None:
    old, new = two
    old.says("GET /v1/agent/members", [*old.members, old.member("web9", role="node", build="1.19.0:abc")])
    code, _, err = run("migrate", f"-from=http://{old.address}", "-agents", "-check", environ=new.environ)
    assert code == 1 and "move with -snapshot, and start pyconsul in the place of web9" in err


def test_an_incomplete_keyring_query_is_repeated(
    two: tuple[CannedCluster, CannedCluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    old, _ = two
    old.says("GET /v1/operator/keyring", b"4/5 nodes reported success", 500)
    ring = {"WAN": False, "Keys": {"a": 5, "b": 1}, "PrimaryKeys": {"a": 5}, "NumNodes": 5}
    monkeypatch.setattr(cluster, "time", SimpleNamespace(sleep=lambda _: old.says("GET /v1/operator/keyring", [ring])))
    with Client(Settings(old.address)) as client:
        assert cluster.gossip_keys(client) == ({"a", "b"}, {"a"}, {"a"})


@pytest.mark.parametrize("layout", [0, -1], ids=["today", "before 1.11"])
def test_print_config_gives_a_valid_config_without_contacting_the_target_cluster(
    two: tuple[CannedCluster, CannedCluster], run: Run, tmp_path: Path, layout: int
) -> None:
    old, _ = two
    old.configure(
        layout,
        acl__enabled=True,
        acl__default_policy="deny",
        acl__enable_token_replication=True,
        primary_datacenter="dc0",
        dns_config__service_ttl={"*": "5s", 'a"b': "1s"},
        limits__kv_max_value_size=1_000_000,
        auto_config__authorization__enabled=True,
        auto_config__authorization__static__jwt_validation_pub_keys=["hidden"],
    )
    old.says("GET /v1/operator/keyring", [{"WAN": False, "Keys": {KEY: 5}, "NumNodes": 5}])
    code, out, err = run("migrate", f"-from={old.address}", "-print-config", "-http-addr=unix:///nowhere")
    assert (code, err) == (0, "")
    for secret in ("jwt_validation_pub_keys", "initial_management", "agent"):
        assert f"# {secret} =  # SECRET" in out
    (tmp_path / "new.hcl").write_text(f'{out}bind_addr = "127.0.0.1"')
    config = validate_files([str(tmp_path / "new.hcl")])
    assert config.encrypt_key and config.acl.default_policy == "deny" and config.primary_datacenter == "dc1"
    assert config.acl.enable_token_replication
    assert config.limits.kv_max_value_size == 1_000_000 and config.dns.service_ttl == {"*": 5, 'a"b': 1}


@pytest.fixture
def movable(
    two: tuple[CannedCluster, CannedCluster], monkeypatch: pytest.MonkeyPatch
) -> tuple[CannedCluster, CannedCluster]:
    """One old server, whose leaving takes no time."""
    old, new = two
    del old.members[1:3]
    old.says("GET /v1/agent/members", old.members)
    old.says("GET /v1/operator/raft/configuration", {"Servers": [{"Node": "old1", "Voter": True}]})
    old.says("GET /v1/kv/", b"No cluster leader", 500)
    old.says("PUT /v1/agent/leave", b"")
    new.says("PUT /v1/txn", {"Results": []})
    for path in ("snapshot", "catalog/deregister", "agent/join/127.0.0.1:8301"):
        new.says(f"PUT /v1/{path}", b"")
    monkeypatch.setattr(cutover._Cutover, "_transfer_leadership", lambda _: None)
    monkeypatch.setattr(cutover, "GRACE_SECONDS", math.inf)
    for module, name in ((arrival, "PATIENCE_SECONDS"), (arrival, "POLL_SECONDS"), (cutover, "LATE_SECONDS")):
        monkeypatch.setattr(module, name, 0.0)
    return two


def test_agent_counts_as_migrated_only_after_it_has_synced_with_the_new_servers(
    movable: tuple[CannedCluster, CannedCluster], run: Run
) -> None:
    old, new = movable

    def move(second: dict[str, str]) -> tuple[int, str, str]:
        synced = {arrival.SEGMENT: ""}
        new.says("GET /v1/catalog/nodes", [{"Node": "web1", "Meta": synced}, {"Node": "web2", "Meta": synced | second}])
        return run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)

    code, out, err = move({arrival.MARK: "waiting"})
    assert code == 1 and "These have not come: web2\n" in out and "Moved" not in out
    assert "To go back" in err and "in this order: old1. Then run on old1: consul join 127.0.0.1:8301" in err
    [step] = json.loads(new.bodies[new.requests.index("PUT /v1/txn")])
    assert step["Node"]["Node"] == {"Node": "web1", "Meta": {arrival.SEGMENT: "", arrival.MARK: "waiting"}}
    code, out, _ = move({})
    assert code == 0 and "Moved 2 client agents" in out


def test_agent_that_fails_after_the_preflight_checks_is_reported_as_not_migrated(
    movable: tuple[CannedCluster, CannedCluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = movable
    new.says("GET /v1/catalog/nodes", [{"Node": "web1", "Meta": {arrival.SEGMENT: ""}}])
    old.members[-1]["Status"] = cluster.FAILED
    monkeypatch.setattr(Context, "confirm", lambda *_: not old.says("GET /v1/agent/members", old.members))
    code, out, _ = run("migrate", f"-from=http://{old.address}", "-agents", environ=new.environ)
    assert code == 1 and "These have not come: web2\n" in out


def test_rollback_instructions_after_an_interrupt_include_the_leaving_leader(
    movable: tuple[CannedCluster, CannedCluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = movable

    def interrupted(_: Client) -> bool:
        raise KeyboardInterrupt

    monkeypatch.setattr(cutover, "_has_leader", interrupted)
    monkeypatch.setattr(cutover._Leaving, "start", cutover._Leaving.run)
    code, _, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
    assert code == 130 and "sessions and locks may end), in this order: old1. " in err


@pytest.mark.access_control
@pytest.mark.parametrize(("index", "code"), [(0, 1), (12, 0)])
def test_migration_of_a_secondary_datacenter_is_refused_without_token_replication(
    movable: tuple[CannedCluster, CannedCluster], run: Run, index: int, code: int
) -> None:
    old, new = movable
    new.says("GET /v1/catalog/nodes", [{"Node": name, "Meta": {arrival.SEGMENT: ""}} for name in ("web1", "web2")])
    for each in movable:
        each.configure(acl__enabled=True)
    old.says("GET /v1/acl/replication", {"Enabled": True, "SourceDatacenter": "dc0", "ReplicatedTokenIndex": index})
    ended, _, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
    assert ended == code and ("enable_token_replication" in err) == bool(code)
    assert ("PUT /v1/agent/leave" in old.requests) != bool(code)


@pytest.mark.access_control
def test_migration_aborts_if_the_copied_acls_activate_a_new_servers_default_token(
    movable: tuple[CannedCluster, CannedCluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = movable
    for each in movable:
        each.configure(acl__enabled=True)
    monkeypatch.setattr(cutover, "RETRY", RetryPolicy(0.0))
    monkeypatch.setattr(Context, "confirm", lambda *_: not new.says("GET /v1/acl/token/self", {"SecretID": "secret"}))
    code, out, err = run("migrate", f"-from=http://{old.address}", "-agents", environ=new.environ)
    assert code == 1 and "acl.tokens.default of new1 is not" in err and "secret" not in out + err
    assert "PUT /v1/agent/leave" not in old.requests


def test_differing_settings_are_reported_for_each_pair_of_old_and_new_servers() -> None:
    def one(token: str | None = "", watches: int = 0, **given: Any) -> servers.MigratedServer:
        return servers.MigratedServer(read_settings(debug_config(**given)), token, bool(watches))

    old = {"old1": one("dns"), "old2": one(auto_encrypt__allow_tls=True, watches=1)}
    new = {"new1": one("dns"), "new2": one(None), "new3": one(auto_encrypt__allow_tls=True)}
    verdict = servers.compare(old, new)
    assert verdict.blockers == ["auto_encrypt.allow_tls is true at old2, and false at new1, new2"]
    assert [line.partition(":")[0] for line in verdict.losses] == [
        "new3 lack the old servers' acl.tokens.default",
        "the watches of old2 end with that server",
    ]
    assert servers.compare({"old1": one("dns", 1)}, {"new1": one("dns", 1)}) == Verdict()


@pytest.mark.parametrize("way", ["-agents", "-snapshot", "-print-config"])
def test_migrate_fails_if_the_source_address_is_not_an_agent(
    two: tuple[CannedCluster, CannedCluster], run: Run, way: str
) -> None:
    old, new = two
    old.says("GET /v1/agent/self", {"status": "ok"})
    code, _, err = run("migrate", f"-from=http://{old.address}", way, environ=new.environ)
    assert code == 1 and f"http://{old.address} does not answer as an agent does" in err


@pytest.mark.storage
@pytest.mark.parametrize(("allowed", "code"), [(False, 1), (True, 2)])
def test_migration_by_snapshot_is_refused_without_acl_write(
    two: tuple[CannedCluster, CannedCluster], run: Run, allowed: bool, code: int
) -> None:
    old, new = two
    old.says("GET /v1/agent/self", b"Permission denied", 403)
    old.says("POST /v1/internal/acl/authorize", [{"Resource": "acl", "Allow": allowed}])
    ended, _, err = run("migrate", f"-from=http://{old.address}", "-snapshot", "-check", environ=new.environ)
    assert ended == code and (f"{old.address} lacks rights: write on acl" in err) != allowed


def test_operator_is_asked_to_run_leave_on_an_unreachable_old_server(
    two: tuple[CannedCluster, CannedCluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    old.says("GET /v1/kv/", [])
    for each in two:
        each.says("PUT /v1/snapshot", b"")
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
    assert "Nothing has moved. To go on as before, restart these, in this order: old2, old3. " in err
    assert "Restart again any that consul operator raft list-peers does not list" in err


def test_migration_aborts_before_any_server_leaves_if_the_state_copy_is_too_slow(
    two: tuple[CannedCluster, CannedCluster], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    new.says("PUT /v1/snapshot", b"")

    def refusal() -> str:
        code, _, err = run("migrate", f"-from=http://{old.address}", "-agents", "-overwrite", environ=new.environ)
        assert code == 1
        return err

    monkeypatch.setattr(cutover, "GRACE_SECONDS", 0.0)
    assert "the target would forget the agents" in refusal()
    old.configure(performance__leave_drain_time="0s")
    assert 'start it with performance { leave_drain_time = "1s" }' in refusal()
    assert not [request for request in old.requests if not request.startswith("GET")]
