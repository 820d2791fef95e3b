"""The forms of auth methods and logins that the unit tests expect are those of Consul."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, call_api
from tests.support.identity_provider import Issuer
from tests.support.login_forms import LOGINS, NOT_DECODED, SELECTOR, USUAL

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.access_control]  # Consul may have to be built


def test_real_consul_coerces_auth_method_config_types_as_our_unit_tests_expect(
    start: Callable[..., AgentProcess],
) -> None:
    server, issuer = start(real=True), Issuer()

    def method(name: str, given: dict[str, Any]) -> dict[str, Any]:
        return {"Name": name, "Type": "jwt", "Config": {"JWTValidationPubKeys": issuer.public, **USUAL, **given}}

    for number, (given, claims, status) in enumerate(LOGINS):
        name = f"m{number}"
        call_api(server, "PUT", "/v1/acl/auth-method", method(name, given))
        rule = {"AuthMethod": name, "BindType": "service", "BindName": "web", "Selector": SELECTOR}
        call_api(server, "PUT", "/v1/acl/binding-rule", rule)
        token = issuer.token(**claims)
        login = {"AuthMethod": name.upper(), "BearerToken": f" {token[:76]}\n{token[76:]}\r\n"}
        response = server.request("POST", "/v1/acl/login", json.dumps(login).encode(), token="")
        assert (response.status == 200) is (status == 200), (given, claims, response)
    for given in NOT_DECODED:
        response = server.request("PUT", "/v1/acl/auth-method", json.dumps(method("refused", given)).encode())
        assert response.status == 500, given
