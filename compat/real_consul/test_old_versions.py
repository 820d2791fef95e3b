"""Snapshots, client agents and datacenters of Consul before 1.11, with legacy tokens and intentions with IDs."""

import io
import json
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.consul_release import Old
from compat.real_consul.fleet import client_agent
from pyconsul.state.archive.preview import problems_in_consul, restore_warnings
from tests.kit.processes import MANAGEMENT, AgentProcess, call_api, new_token, run_command, wait_for, wait_for_log

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

MESH = '-hcl=connect { enabled = true } primary_datacenter = "dc1"'
TOKENS = f'-hcl=acl {{ tokens {{ agent = "{MANAGEMENT}" replication = "{MANAGEMENT}" }} }}'
DENY = '-hcl=acl { default_policy = "deny" }'
SERVICES = ("web", "db", "api", "other")
INTENTIONS = (
    ("default/web", "default/db", "allow"),
    ("default/*", "default/db", "deny"),
    ("default/api", "default/*", "deny"),
)
IN_OTHER_CASE = ("default/db", "default/API", "deny")
"""Before 1.9, Consul's check of an intention applies it to the service api."""
LEGACY_RULES = {
    "legacy-keys": 'key "" { policy = "deny" } key "app/" { policy = "write" } key "app/ro" { policy = "read" }',
    "legacy-json": '{"key": {"secret/": {"policy": "deny"}}, "operator": "deny", "service": {"w": {"policy": "read"}}}',
    "legacy-ignored": 'acl = "write" key_prefix "" { policy = "deny" } node "" { policy = "deny" }',
}
REQUESTS = (
    *((method, f"/v1/kv/{key}", "") for method in ("PUT", "GET") for key in ("app/a", "app/ro/a", "secret/a")),
    ("GET", "/v1/operator/raft/configuration", ""),
    ("GET", "/v1/acl/policies", ""),
    ("PUT", "/v1/catalog/register", '{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}}'),
)


def add_intention(agent: AgentProcess, source: str, destination: str, action: str) -> str:
    fields = {"Action": action, "Description": "why", "Meta": {"a": "b"}}
    for end, name in (("Source", source), ("Destination", destination)):
        fields[f"{end}NS"], fields[f"{end}Name"] = name.split("/")
    return str(call_api(agent, "POST", "/v1/connect/intentions", fields)["ID"])


def fill(old: AgentProcess, consul: Old) -> None:
    for intention in (*INTENTIONS, IN_OTHER_CASE) if consul.has_legacy_intentions else INTENTIONS:
        add_intention(old, *intention)
    for secret, rules in LEGACY_RULES.items():
        call_api(old, "PUT", "/v1/acl/create", {"ID": secret, "Name": "app", "Type": "client", "Rules": rules})
    call_api(old, "PUT", "/v1/acl/create", {"ID": "legacy-management", "Type": "management"})


def decisions(agent: AgentProcess) -> dict[tuple[str, str], bool]:
    path = "/v1/connect/intentions/check?source={}&destination={}"
    return {pair: call_api(agent, "GET", path.format(*pair))["Allowed"] for pair in product(SERVICES, repeat=2)}


def intentions(agent: AgentProcess) -> dict[str, Any]:
    fields = ("SourceName", "DestinationName", "Action", "Description", "Meta")
    return {each["ID"]: [each[name] for name in fields] for each in call_api(agent, "GET", "/v1/connect/intentions")}


def denials(agent: AgentProcess, *more: str) -> set[tuple[str, str, str]]:
    return {
        (secret, method, path)
        for secret in (*LEGACY_RULES, "legacy-management", *more)
        for method, path, body in REQUESTS
        if agent.request(method, path, body.encode(), token=secret).status in (403, 500)
    }


def becomes(what: str, probe: Callable[[], Any], expected: Any) -> None:
    def is_so() -> bool:
        assert probe() == expected
        return True

    wait_for(what, is_so)


def signs(agent: AgentProcess, service: str) -> None:
    wait_for(f"{agent.name} signs", lambda: call_api(agent, "GET", f"/v1/agent/connect/ca/leaf/{service}"))


def restore(agent: AgentProcess, archive: bytes) -> list[str]:
    """The warnings."""
    answer = agent.request("PUT", "/v1/snapshot", archive)
    assert answer.status == 200, answer
    return list(json.loads(answer.headers.get("x-pyconsul-warnings", "[]")))


def secondary(start: Start, primary: AgentProcess, *more: str, real: bool | Old = False) -> AgentProcess:
    return start(MESH, TOKENS, "-datacenter=dc2", f"-retry-join-wan={primary.address}", *more, real=real)


@pytest.mark.storage
def test_snapshots_round_trip_with_an_old_consul(start: Start, old_consul: Old, tmp_path: Path) -> None:
    old, new = start(MESH, real=old_consul), start(MESH)
    version = tuple(map(int, old_consul.version.split(".")))
    signs(new, "first")
    own = new.request("GET", "/v1/snapshot").body
    fill(old, old_consul)
    signs(old, "first")
    before, denied = (intentions(old), decisions(old)), denials(old)
    assert ("legacy-keys", "GET", "/v1/kv/secret/a") in denied
    file = tmp_path / "old.snap"
    file.write_bytes(old.request("GET", "/v1/snapshot").body)

    inspected = run_command("snapshot", "inspect", str(file)).stdout
    assert ("Intention" if old_consul.has_legacy_intentions else "ConfigEntry") in inspected
    done = run_command("snapshot", "restore", f"-token={MANAGEMENT}", str(file), address=new.address)
    warnings = restore_warnings(io.BytesIO(file.read_bytes()))
    assert (done.returncode, done.stderr) == (0, "".join(f"Warning: {warning}\n" for warning in warnings))
    assert "1 ChunkingState" in warnings[0]
    wait_for_log(new, warnings[0])
    assert ((intentions(new), decisions(new)), denials(new)) == (before, denied)
    signs(new, "second")

    if old_consul.has_legacy_intentions:
        (problem,) = problems_in_consul(io.BytesIO(new.request("GET", "/v1/snapshot").body), version)
        assert "service-intentions" in problem
        for id_ in before[0]:
            call_api(new, "DELETE", f"/v1/connect/intentions/{id_}")
    back = new.request("GET", "/v1/snapshot").body
    assert problems_in_consul(io.BytesIO(back), version) == problems_in_consul(io.BytesIO(own), version) == []
    restore(old, back)
    signs(old, "third")
    assert denials(old) == denied
    assert intentions(old) == ({} if old_consul.has_legacy_intentions else before[0])
    restore(old, own)
    old.kill9()  # its agent has cached the roots of another trust domain
    old.start()
    signs(old, "fourth")


@pytest.mark.access_control
def test_intentions_and_legacy_tokens_replicate_from_an_old_consul_primary(start: Start, old_consul: Old) -> None:
    old = start(MESH, real=old_consul)
    fill(old, old_consul)
    call_api(old, "PUT", "/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
    new = secondary(start, old, "-hcl=acl { enable_token_replication = true }")
    becomes("the same intentions", lambda: (intentions(new), decisions(new)), (intentions(old), decisions(old)))
    wait_for("all tokens have accessors", lambda: all(t["AccessorID"] for t in call_api(old, "GET", "/v1/acl/tokens")))
    becomes("the same permissions", lambda: denials(new), denials(old))
    assert call_api(new, "GET", "/v1/config/service-defaults/web")["Protocol"] == "http"
    signs(new, "web")

    call_api(new, "DELETE", f"/v1/connect/intentions/{next(iter(intentions(old)))}")
    add_intention(new, "default/other", "default/web", "deny")
    call_api(
        old, "PUT", "/v1/acl/update", {"ID": "legacy-json", "Type": "client", "Rules": LEGACY_RULES["legacy-keys"]}
    )
    becomes("the changed intentions", lambda: intentions(new), intentions(old))
    becomes("the changed permissions", lambda: denials(new), denials(old))


@pytest.mark.access_control
def test_old_consul_agents_and_secondaries_enforce_our_acls_and_intentions(
    start: Start, old_consul: Old, tmp_path: Path
) -> None:
    new = start(MESH, TOKENS, DENY)
    for kind, fields in (("service-defaults", {"Protocol": "http"}), ("terminating-gateway", {})):
        call_api(new, "PUT", "/v1/config", {"Kind": kind, "Name": "db", **fields})
    by_request = {"Name": "api", "Permissions": [{"Action": "allow", "HTTP": {"PathExact": "/"}}]}
    sources = [{"Name": "*", "Action": "allow"}, {"Name": "web", "Action": "deny"}, by_request]
    call_api(new, "PUT", "/v1/config", {"Kind": "service-intentions", "Name": "db", "Sources": sources})
    for source, action in (("Other", "allow"), ("other", "deny")):
        call_api(new, "PUT", f"/v1/connect/intentions/exact?source={source}&destination=web", {"Action": action})
    web = new_token(new, "web", 'service "web" { policy = "write" }')
    old = secondary(start, new, DENY, "-hcl=acl { enable_token_replication = true }", real=old_consul)
    becomes("the same intentions", lambda: decisions(old), decisions(new))
    wait_for("config entries", lambda: call_api(old, "GET", "/v1/config/service-defaults/db"))
    assert (old.request("GET", "/v1/config/terminating-gateway/db").status == 200) == (old_consul.release >= (1, 8))
    old.kv_put("a", b"1")
    assert old.request("PUT", "/v1/kv/a", token=web).status == 403
    signs(old, "web")

    with ExitStack() as stack:
        acl = {"enabled": True, "default_policy": "deny", "down_policy": "allow", "tokens": {"agent": MANAGEMENT}}
        host = client_agent(
            stack, [old_consul.program], tmp_path, "host", MANAGEMENT, acl=acl, retry_join=[new.address]
        )
        register = "/v1/agent/service/register"
        assert host.request("PUT", register, b'{"Name": "db"}', token=web).status == 403
        wait_for("web registers", lambda: call_api(host, "PUT", register, {"Name": "web"}, web) is None)
        domain = call_api(new, "GET", "/v1/connect/ca/roots")["TrustDomain"]
        for source, allowed in (("web", False), ("api", False), ("other", True)):
            body = {"Target": "db", "ClientCertURI": f"spiffe://{domain}/ns/default/dc/dc1/svc/{source}"}
            assert call_api(host, "POST", "/v1/agent/connect/authorize", body)["Authorized"] is allowed
        command = [old_consul.program, "intention", "delete", f"-http-addr={host.http_url}", f"-token={MANAGEMENT}"]
        subprocess.run([*command, "*", "db"], check=True, timeout=60)
    call_api(new, "PUT", "/v1/connect/intentions/exact?source=web&destination=db", {"Action": "allow"})
    expected = decisions(new)
    assert expected["web", "db"] and not expected["other", "db"]
    becomes("the changed intentions", lambda: decisions(old), expected)


@pytest.mark.access_control
def test_secondary_resolves_an_old_primarys_tokens_and_relays_remote_restore_warnings(
    start: Start, old_consul: Old
) -> None:
    old = start(MESH, real=old_consul)
    fill(old, old_consul)
    direct = new_token(old, "p", 'key_prefix "app/" { policy = "deny" }')
    call_api(old, "PUT", "/v1/acl/role", {"Name": "r", "Policies": [{"Name": "p"}]})
    by_role = call_api(old, "PUT", "/v1/acl/token", {"Roles": [{"Name": "r"}]})["SecretID"]
    new = secondary(start, old)
    assert denials(new, direct, by_role) == denials(old, direct, by_role)

    other = start("-datacenter=dc3", f"-retry-join-wan={new.address}")
    wait_for("dc3 is reached", lambda: call_api(new, "GET", "/v1/catalog/nodes?dc=dc3"))
    answer = new.request("PUT", "/v1/snapshot?dc=dc3", old.request("GET", "/v1/snapshot").body)
    assert "ChunkingState" in answer.headers["x-pyconsul-warnings"]
    wait_for_log(other, "ChunkingState")
