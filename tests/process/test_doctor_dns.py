"""``doctor`` says that ACLs hide all services from DNS exactly when DNS finds none."""

from pathlib import Path

import dns.message
import dns.query
import pytest

from tests.kit.processes import (
    MANAGEMENT,
    AgentProcess,
    acl_flags,
    call_api,
    new_token,
    run_command,
    whole_cluster,
)

pytestmark = pytest.mark.access_control

BLIND = "DNS at docker1 finds none of the registered services"
SERVICES, NODES = 'service_prefix "" { policy = "read" }', 'node_prefix "" { policy = "read" }'


def doctor(agent: AgentProcess) -> tuple[int, str]:
    done = run_command("doctor", f"-token={MANAGEMENT}", address=agent.address)
    return done.returncode, done.stdout


def resolves(agent: AgentProcess) -> bool:
    return bool(dns.query.tcp(dns.message.make_query("web.service.consul", "A"), agent.address, 30, 8600).answer)


def register(agent: AgentProcess) -> None:
    call_api(agent, "PUT", "/v1/catalog/register", {"Node": "n", "Address": "127.0.0.9", "Service": {"Service": "web"}})


@pytest.mark.gate
@pytest.mark.parametrize("kind", ["dns", "default"])
def test_doctor_reports_services_hidden_from_dns_until_its_token_can_read_them(tmp_path: Path, kind: str) -> None:
    with whole_cluster(tmp_path, 1, acl_flags(), MANAGEMENT) as cluster:
        (server,) = cluster.agents
        assert "DNS" not in doctor(server)[1]
        register(server)
        code, said = doctor(server)
        assert code == 0 and f"Note: {BLIND}" in said
        for token, works, is_problem in (
            ("99999999-2222-3333-4444-555555555555", False, True),
            (new_token(server, "services", SERVICES), False, False),
            (new_token(server, "both", f"{SERVICES} {NODES}"), True, False),
        ):
            call_api(server, "PUT", f"/v1/agent/token/{kind}", {"Token": token})
            code, said = doctor(server)
            assert (resolves(server), BLIND not in said, code == 2) == (works, works, is_problem)
        assert ("web" in call_api(server, "GET", "/v1/catalog/services", token="")) == (kind == "default")


def test_hidden_services_are_not_reported_if_dns_is_off(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, [*acl_flags(), "-dns-port=-1"], MANAGEMENT) as cluster:
        register(cluster.agents[0])
        code, said = doctor(cluster.agents[0])
        assert code == 0 and "DNS" not in said
