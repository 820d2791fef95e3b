"""Writes of tokens, policies, roles and auth methods: what is refused changes nothing, and what identities permit.

Statuses and messages are those of Consul 1.16.1.
"""

import json
from typing import Any

import pytest

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.acl.resolver import ANONYMOUS_ID
from pyconsul.acl.rules import parse_rules
from pyconsul.model.acl import Policy
from pyconsul.state.fsm.commands import AclSet
from tests.kit.memory import MANAGEMENT, MemoryAgent

pytestmark = pytest.mark.access_control

ACCESSOR, SECRET, OTHER = (f"{letter * 8}-2222-3333-4444-555555555555" for letter in "abc")
TOKEN, MANAGEMENT_POLICY = f"token/{ACCESSOR}", f"policy/{MANAGEMENT_ID}"
OTHER_RULES = {"Name": "global-management", "Rules": 'acl = "read"'}


@pytest.fixture
async def agent() -> MemoryAgent:
    """With the policy ``p``, the role ``r``, and a token that has neither."""
    agent = await MemoryAgent().with_acls(token="")
    for path, body in (
        ("policy", {"Name": "p"}),
        ("role", {"Name": "r"}),
        ("token", {"AccessorID": ACCESSOR, "SecretID": SECRET}),
    ):
        await agent.ask("PUT", f"/v1/acl/{path}", body, token=MANAGEMENT)
    return agent


async def records(agent: MemoryAgent) -> list[Any]:
    return [
        await agent.ask("GET", f"/v1/acl/{kind}", token=MANAGEMENT)
        for kind in ("tokens", "policies", "roles", "auth-methods")
    ]


REFUSED = [
    ("token", {"SecretID": SECRET}, 500, "SecretID is already in use"),
    ("token", {"SecretID": ACCESSOR}, 500, "SecretID is already in use"),
    ("token", {"AccessorID": SECRET}, 500, "AccessorID is already in use"),
    ("token", {"SecretID": "password"}, 500, "SecretID - not a valid UUID"),
    ("token", {"SecretID": "00000000-0000-0000-0000-000000000009"}, 500, "are reserved"),
    ("token", {"AuthMethod": "ci"}, 500, "AuthMethod field is disallowed outside of login"),
    ("token", {"ExpirationTTL": "-1h"}, 500, "should be > 0"),
    ("token", {"ExpirationTTL": "10s"}, 500, "cannot be less than 1m0s in the future"),
    ("token", {"ExpirationTime": "2001-01-01T00:00:00Z"}, 500, "cannot be before CreateTime"),
    ("token", {"ExpirationTTL": "1h", "ExpirationTime": "2201-01-01T00:00:00Z"}, 500, "cannot both be set"),
    ("token", {"Policies": [{"Name": "q"}]}, 500, 'No such ACL policy with name "q"'),
    ("token", {"Roles": [{"ID": OTHER}]}, 500, "No such ACL role with ID"),
    ("token", {"ServiceIdentities": [{}]}, 500, "missing the service name field on this token"),
    ("token", {"ServiceIdentities": [{"ServiceName": 'a"'}]}, 500, "has an invalid name"),
    ("token", {"Local": True, "ServiceIdentities": [{"ServiceName": "a", "Datacenters": ["dc2"]}]}, 500, "local token"),
    ("role", {"Name": "s", "NodeIdentities": [{"Datacenter": "dc1"}]}, 500, "missing the node name field on this role"),
    ("token", {"NodeIdentities": [{"NodeName": "n"}]}, 500, "missing the datacenter field"),
    ("token", {"NodeIdentities": [{"NodeName": "*", "Datacenter": "dc1"}]}, 500, "has an invalid name"),
    (TOKEN, {"AccessorID": OTHER}, 400, "in URL and payload do not match"),
    (TOKEN, {"SecretID": OTHER}, 500, "Changing a token's SecretID is not permitted"),
    (TOKEN, {"Local": True}, 500, "Cannot toggle local mode"),
    (TOKEN, {"AuthMethod": "ci"}, 500, "Cannot change AuthMethod"),
    (TOKEN, {"ExpirationTTL": "1h"}, 500, "Cannot change expiration time"),
    ("policy", {"Name": "q", "ID": OTHER}, 400, "Cannot specify the ID"),
    ("policy", {}, 500, "no Name is set"),
    ("policy", {"Name": "q" * 129}, 500, "Length must be"),
    ("policy", {"Name": "a b"}, 500, "Only alphanumeric characters"),
    ("policy", {"Name": "P"}, 500, "already exists"),
    (MANAGEMENT_POLICY, {"ID": OTHER, "Name": "q"}, 400, "in URL and payload do not match"),
    (MANAGEMENT_POLICY, OTHER_RULES, 500, "Changing the Rules for the builtin"),
    (MANAGEMENT_POLICY, {**OTHER_RULES, "Datacenters": ["dc2"]}, 500, "Changing the Datacenters"),
    ("role", {}, 500, "no Name is set"),
    ("role", {"Name": "a b"}, 500, "Only alphanumeric characters"),
    ("role", {"Name": "R"}, 500, "already exists"),
    ("auth-method", {"Type": "jwt"}, 500, "no Name is set"),
    ("auth-method", {"Name": "a b", "Type": "jwt"}, 500, "Only alphanumeric characters"),
    ("auth-method/ci", {"Name": "other", "Type": "jwt"}, 400, "in URL and payload do not match"),
]


@pytest.mark.parametrize(("path", "body", "status", "error"), REFUSED)
async def test_a_refused_write_changes_nothing(
    agent: MemoryAgent, path: str, body: Any, status: int, error: str
) -> None:
    before = await records(agent)
    assert error in await agent.ask("PUT", f"/v1/acl/{path}", body, status, token=MANAGEMENT)
    assert await records(agent) == before


async def test_the_management_policy_anonymous_token_and_own_token_cannot_be_deleted(agent: MemoryAgent) -> None:
    before = await records(agent)
    own = await agent.ask("GET", "/v1/acl/token/self", token=MANAGEMENT)
    for path in (MANAGEMENT_POLICY, f"token/{ANONYMOUS_ID}", f"token/{own['AccessorID']}"):
        assert "not permitted" in await agent.ask("DELETE", f"/v1/acl/{path}", status=500, token=MANAGEMENT)
    assert await records(agent) == before


@pytest.mark.parametrize(
    ("rules", "allowed"),
    [
        ('service "db" { policy = "read" intentions = "write" }', True),
        ('service_prefix "team-" { policy = "read" intentions = "write" }', True),
        ('service_prefix "" { policy = "write" }', False),
    ],
)
async def test_intention_write_any_needs_intention_write_on_some_service(
    agent: MemoryAgent, rules: str, allowed: bool
) -> None:
    await agent.ask("PUT", "/v1/acl/policy", {"Name": "some", "Rules": rules}, token=MANAGEMENT)
    token = await agent.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "some"}]}, token=MANAGEMENT)
    asked = [{"Resource": "intention", "Access": "write-any"}]
    for secret, expected in ((token["SecretID"], allowed), (MANAGEMENT, True)):
        assert (await agent.ask("POST", "/v1/internal/acl/authorize", asked, token=secret))[0]["Allow"] == expected


@pytest.mark.parametrize("resource", ["key", "node", "service", "session", "event"])
async def test_a_question_about_a_prefix_counts_the_rules_that_deny_a_part_of_it(agent, resource):
    rules = f'{resource}_prefix "" {{ policy = "read" }} {resource} "a/secret" {{ policy = "deny" }}'
    await agent.ask("PUT", "/v1/acl/policy", {"Name": "some", "Rules": rules}, token=MANAGEMENT)
    token = await agent.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "some"}]}, token=MANAGEMENT)
    asked = [{"Resource": resource, "Segment": name, "Access": "read", "Prefix": True} for name in ("", "a/", "b")]
    for secret, expected in ((token["SecretID"], [False, False, True]), (MANAGEMENT, [True] * 3)):
        answers = await agent.ask("POST", "/v1/internal/acl/authorize", asked, token=secret)
        assert [(each["Prefix"], each["Allow"]) for each in answers] == [(True, each) for each in expected]


@pytest.mark.parametrize(("resource", "access"), [("operator", "read"), ("key", "write-prefix")])
async def test_a_question_about_a_prefix_is_refused_where_names_have_none(agent, resource, access):
    asked = json.dumps([{"Resource": resource, "Access": access, "Prefix": True}]).encode()
    response = await agent.fetch("POST", "/v1/internal/acl/authorize", asked, token=MANAGEMENT)
    assert (response.status, response.body) == (
        400,
        f"Prefix does not apply to {resource}:{access}: leave it out".encode(),
    )


async def test_service_and_node_identities_grant_write_only_on_their_own_names_and_datacenters(
    agent: MemoryAgent,
) -> None:
    web, db = {"ServiceName": "web"}, {"ServiceName": "db", "Datacenters": ["dc2"]}
    here, remote = {"NodeName": "n1", "Datacenter": "dc1"}, {"NodeName": "n2", "Datacenter": "dc2"}
    identities = {"ServiceIdentities": [web, db, web], "NodeIdentities": [here, remote, here]}
    token = await agent.ask("PUT", f"/v1/acl/{TOKEN}", identities, token=MANAGEMENT)
    assert len(token["ServiceIdentities"]) == len(token["NodeIdentities"]) == 2
    names = {"service": ("web", "web-sidecar-proxy", "web2", "db"), "node": ("n1", "n2")}
    writes = [{"Resource": kind, "Segment": name, "Access": "write"} for kind in names for name in names[kind]]
    decisions = await agent.ask("POST", "/v1/internal/acl/authorize", writes, token=SECRET)
    assert [each["Segment"] for each in decisions if each["Allow"]] == ["web", "web-sidecar-proxy", "n1"]


async def test_built_in_policy_with_an_older_consuls_rules_can_be_renamed_but_not_get_other_rules(agent):
    rules = 'acl = "write"'
    agent.apply(AclSet(Policy(MANAGEMENT_ID, "global-management", "", rules, parse_rules(rules))))
    path = f"/v1/acl/{MANAGEMENT_POLICY}"
    renamed = await agent.ask("PUT", path, {"Name": "root", "Rules": rules}, token=MANAGEMENT)
    assert (renamed["Name"], renamed["Rules"]) == ("root", rules)
    assert (await agent.fetch("PUT", path, json.dumps(OTHER_RULES).encode(), token=MANAGEMENT)).status == 500
