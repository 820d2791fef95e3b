"""Tokens and logins work throughout an upgrade and a rollback, and only later features close the way back."""

import json
from functools import partial
from pathlib import Path

import pytest

from tests.kit.processes import MANAGEMENT, PYCONSUL, Cluster, acl_flags, call_api, run_command, wait_for
from tests.releases.released import RELEASES
from tests.support.identity_provider import Issuer

pytestmark = [pytest.mark.slow, pytest.mark.storage, pytest.mark.access_control]

BEFORE_TEMPLATES = next(each for each in RELEASES if each.version == "0.10.0")
TEMPLATED = json.dumps({"TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}).encode()


def test_a_cluster_makes_tokens_through_an_upgrade_and_back_until_the_first_templated_policy(tmp_path: Path) -> None:
    old, issuer = BEFORE_TEMPLATES.program(tmp_path / "release"), Issuer()
    with Cluster(tmp_path, 3, acl_flags(), token=MANAGEMENT, failover=True) as cluster:
        for server in cluster.agents:
            server.command = [*old, "agent"]
        cluster.start()
        first = cluster.agents[0]
        config = {"JWTValidationPubKeys": [issuer.public], "BoundAudiences": ["consul"]}
        call_api(first, "PUT", "/v1/acl/auth-method", {"Name": "ci", "Type": "jwt", "Config": config})
        call_api(first, "PUT", "/v1/acl/binding-rule", {"AuthMethod": "ci", "BindType": "service", "BindName": "web"})

        def way_back() -> str:
            return run_command("operator", "autopilot", "state", f"-token={MANAGEMENT}", address=first.address).stdout

        def roll(program: tuple[str, ...]) -> None:
            for server in cluster.agents:
                server.command = [*program, "agent"]
                server.restart()
                wait_for("three servers vote", lambda: "Failure Tolerance:            1" in way_back())
                for each in cluster.agents:
                    call_api(each, "PUT", "/v1/acl/token", {"Description": "ordinary"})
                    call_api(each, "POST", "/v1/acl/login", {"AuthMethod": "ci", "BearerToken": issuer.token()}, "")
                if server is first and program == PYCONSUL:
                    assert first.request("PUT", "/v1/acl/token", TEMPLATED).status != 200

        wait_for("format 9", lambda: "closed to versions before 0.10.0" in way_back())
        for program in (PYCONSUL, old, PYCONSUL):
            roll(program)
        wait_for("the delay", lambda: "open to 0.10.0 for another" in way_back())
        wait_for("the first template", partial(call_api, first, "PUT", "/v1/acl/token", TEMPLATED))
        wait_for("format 10", lambda: "closed to versions before 0.11.0" in way_back())
    cluster.assert_no_tracebacks()
