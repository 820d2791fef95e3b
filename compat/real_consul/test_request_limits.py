"""``limits.request_limits`` refuses the same requests as Consul 1.16.1, with the same statuses, texts and labels."""

import json
import re
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.fleet import client_agent
from pyconsul.rpc.consul.handlers import HANDLERS, declaration_of
from pyconsul.rpc.consul.methods import METHODS, RpcBinding
from tests.kit.processes import MANAGEMENT, PYCONSUL, AgentProcess, call_api, wait_for
from tests.support.permissions_table import IDS, TABLE, with_ids
from tests.support.request_limits import enforce, limit_flags, refusals

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

NOT_COMPARED = ("/v1/agent/", "/debug/", "/v1/peerings")
"""The first two are about one agent. Consul retries the last for many seconds."""
DIFFERENT = {
    *(f"{method} /v1/operator/keyring" for method in ("GET", "POST", "PUT", "DELETE")),
    "GET /v1/operator/usage",
    "PUT /v1/acl/bootstrap",
    "PUT /v1/event/fire/{name}",
    "POST /v1/internal/acl/authorize",  # Consul answers the empty list of this request without an RPC
}
"""Unlike Consul, pyconsul does not limit the keyring and the usage, counts the bootstrap as a write, and refuses an
event with 429 or 503 instead of 500.

It also counts the cloning of a token as a write. It does not limit ``auto_encrypt``, ``auto_config``, a leader's own
anti-entropy, the resolution of tokens, or the intentions that agents cache. A rate between 0 and 1 works, whereas
Consul then refuses all requests. docs/reference/limits.md, "Differences from Consul", has how reads are counted.
"""


def test_rpc_methods_have_consuls_rate_limit_category_except_for_five_known_differences(reference_source: Path) -> None:
    table = (reference_source / "agent/rpc/middleware/rate_limit_mappings.go").read_text()
    theirs = dict(re.findall(r'"(\S+)": +{Type: rate.OperationType(\w+)', table))
    served = [method for method, rows in METHODS.by_method.items() if isinstance(rows[0], RpcBinding)]
    ours = {method: declaration_of(method).request_limit or "exempt" for method in theirs.keys() & {*served, *HANDLERS}}
    differing = {method: limit for method, limit in ours.items() if limit != theirs[method].lower()}
    assert differing == {
        "ACL.BootstrapTokens": "write",
        "ACL.PolicyResolve": "exempt",
        "ACL.RoleResolve": "exempt",
        "ACL.TokenClone": "write",
        "Internal.KeyringOperation": "exempt",
    }


def outcome(agent: AgentProcess, method: str, target: str, body: bytes = b"") -> tuple[int, bytes]:
    response = agent.request(method, target, body)
    return response.status, response.body


@pytest.mark.usefixtures("reference_only")
def test_servers_and_client_agents_return_the_same_rate_limit_errors_as_consul(
    start: Start, consul: str, tmp_path: Path
) -> None:
    flags = limit_flags(tmp_path)
    theirs, ours = start(*flags, real=True), start(*flags)
    with ExitStack() as stack:
        clients = [
            client_agent(
                stack, program, tmp_path, f"client{number}", MANAGEMENT, retry_join=[server.address],
                performance={"rpc_hold_timeout": "100ms"},
            )
            for number, (program, server) in enumerate((([consul], theirs), ([consul], ours), (PYCONSUL, ours)))
        ]  # fmt: skip
        enforce(theirs, ours, read_rate=0, write_rate=0)
        for method, status in (("GET", 429), ("PUT", 503)):
            wait_for("Consul has the new rate", lambda: outcome(theirs, method, "/v1/kv/a")[0] == status)  # noqa: B023
            expected, *found = (outcome(each, method, "/v1/kv/a") for each in clients)
            assert found == [expected] * 2 and expected[0] == status

    differing = {}
    for route, asked in TABLE.items():
        if asked.upsets or asked.endless or asked.target.startswith(NOT_COMPARED):
            continue
        request = route.split()[0], with_ids(asked.target, dict.fromkeys(IDS, MANAGEMENT)), asked.data
        before = refusals(theirs), refusals(ours)
        expected, got = outcome(theirs, *request), outcome(ours, *request)
        if expected[0] in (404, 405) or b"rate limit" not in expected[1] + got[1]:  # only ours, or exempt in both
            continue
        their_labels, our_labels = refusals(theirs) - before[0], refusals(ours) - before[1]
        if got != expected or not our_labels & their_labels:  # Consul also counts its agent's own requests
            differing[route] = expected, got, their_labels, our_labels
    assert set(differing) == DIFFERENT, differing
    assert len(refusals(ours)) > 50


@pytest.mark.access_control
def test_intention_changes_and_acl_revocations_reach_client_agents_at_read_rate_zero(
    start: Start, consul: str, tmp_path: Path
) -> None:
    server = start(*limit_flags(tmp_path))
    domain = call_api(server, "GET", "/v1/agent/connect/ca/roots")["TrustDomain"]
    body = json.dumps({"Target": "db", "ClientCertURI": f"spiffe://{domain}/ns/default/dc/dc1/svc/web"}).encode()
    policy = call_api(server, "PUT", "/v1/acl/policy", {"Name": "db", "Rules": 'service "db" { policy = "write" }'})
    token = call_api(server, "PUT", "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})
    acl = {"enabled": True, "token_ttl": "100ms", "policy_ttl": "100ms"}

    def wait_until_all_answer(status: int, text: bytes) -> None:
        def answers(agent: AgentProcess) -> bool:
            found, said = outcome(agent, "POST", "/v1/agent/connect/authorize", body)
            return found == status and text in said

        wait_for(f"the client agents answer {status} {text!r}", lambda: all(map(answers, clients)))

    with ExitStack() as stack:
        clients = [
            client_agent(stack, program, tmp_path, name, token["SecretID"], retry_join=[server.address], acl=acl)
            for name, program in (("theirs", [consul]), ("ours", PYCONSUL))
        ]
        wait_until_all_answer(200, b'"Authorized":true')
        enforce(server, read_rate=0)
        for action, authorized in (("deny", b"false"), ("allow", b"true"), ("deny", b"false")):
            call_api(server, "PUT", "/v1/connect/intentions/exact?source=web&destination=db", {"Action": action})
            wait_until_all_answer(200, b'"Authorized":' + authorized)
        call_api(
            server, "PUT", f"/v1/acl/policy/{policy['ID']}", {"Name": "db", "Rules": 'service "db" { policy = "deny" }'}
        )
        wait_until_all_answer(403, b"Permission denied")
        call_api(server, "DELETE", f"/v1/acl/token/{token['AccessorID']}")
        wait_until_all_answer(403, b"ACL not found")
