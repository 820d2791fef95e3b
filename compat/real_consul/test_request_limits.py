"""A server's ``limits.request_limits`` does not keep changed permissions from client agents, ours or Consul's."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.fleet import client_agent
from tests.kit.processes import PYCONSUL, AgentProcess, call_api, wait_for
from tests.support.request_limits import enforce, limit_flags

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built


def outcome(agent: AgentProcess, method: str, target: str, body: bytes = b"") -> tuple[int, bytes]:
    response = agent.request(method, target, body)
    return response.status, response.body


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
