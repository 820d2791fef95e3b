"""Templated policies in tokens, roles and logins, and the other fields of ACLs that Consul added after 1.16.1."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.acl.identities import TEMPLATES, render
from pyconsul.acl.rules import parse_rules
from pyconsul.model.acl import BindingRule, TemplatedPolicy, Token
from pyconsul.state.fsm.commands import AclSet
from pyconsul.state.fsm.required_format import required_format
from tests.kit.memory import MANAGEMENT, MemoryAgent, call_rpc
from tests.support.identity_provider import Issuer
from tests.unit.api.logins import login, rule, trusting

pytestmark = pytest.mark.access_control

ACCESSOR = "aaaaaaaa-2222-3333-4444-555555555555"
RIGHTS = (
    *(f"{kind}:{access}:Web.1" for kind in ("service", "node") for access in ("read", "write")),
    *("service:write:Web.1-sidecar-proxy", "service:write:db", "node:write:db", "query:read:q", "agent:read:db"),
    *("acl:write:", "key:read:a"),
)


@pytest.fixture(scope="module")
def issuer() -> Issuer:
    return Issuer()


@pytest.fixture
async def agent(issuer: Issuer) -> MemoryAgent:
    return await trusting(issuer)


def grant(template: str, name: str = "", **more: Any) -> dict[str, Any]:
    variables = {"TemplateVariables": {"Name": name}} if name else {}
    return {"TemplatedPolicies": [{"TemplateName": f"builtin/{template}", **variables, **more}]}


async def put(agent: MemoryAgent, path: str, body: Any, status: int = 200) -> Any:
    return await agent.ask("PUT", f"/v1/acl/{path}", body, status, token=MANAGEMENT)


async def rights_of(agent: MemoryAgent, token: Any, *rights: str) -> set[str]:
    asked = [dict(zip(("Resource", "Access", "Segment"), each.split(":"), strict=True)) for each in rights or RIGHTS]
    found = await agent.ask("POST", "/v1/internal/acl/authorize", asked, token=token["SecretID"])
    return {right for right, each in zip(rights or RIGHTS, found, strict=True) if each["Allow"]}


@pytest.mark.parametrize("through_role", [False, True])
@pytest.mark.parametrize(
    ("granted", "beside_reading"),
    [
        (grant("service", "Web.1"), {"service:write:Web.1", "service:write:Web.1-sidecar-proxy"}),
        (grant("node", "Web.1"), {"node:write:Web.1"}),
        (grant("dns"), {"query:read:q"}),
        (
            grant("nomad-server"),
            {"acl:write:", "agent:read:db", *(each for each in RIGHTS if each.startswith("service"))},
        ),
    ],
)
async def test_each_template_grants_its_documented_rules_and_no_more(
    agent: MemoryAgent, granted: Any, beside_reading: set[str], through_role: bool
) -> None:
    if through_role:
        granted = {"Roles": [{"ID": (await put(agent, "role", {"Name": "r", **granted}))["ID"]}]}
    expected = {"service:read:Web.1", "node:read:Web.1", *beside_reading}
    assert await rights_of(agent, await put(agent, "token", granted)) == expected


async def test_a_templated_policy_for_another_datacenter_grants_nothing_here(agent: MemoryAgent) -> None:
    assert await rights_of(agent, await put(agent, "token", grant("dns", Datacenters=["dc2"]))) == set()


@given(
    st.sampled_from(sorted(TEMPLATES)), st.text(st.characters(codec="utf-8"), min_size=1) | st.just('"}${a}\\{{.Name}}')
)
def test_the_text_of_a_templated_policy_has_exactly_its_rules_whatever_the_name(template: str, name: str) -> None:
    policy = render(TemplatedPolicy(template, {"Name": name}))
    assert parse_rules(policy.text) == policy.rules


@pytest.mark.parametrize(
    ("path", "body", "status", "words"),
    [
        ("token", grant("nomad-client"), 500, "use a policy with its rules instead"),
        ("role", {"Name": "r", **grant("node")}, 500, "needs the variable Name"),
        ("token", grant("node", TemplateVariables={"Nmae": "a"}), 400, "Nmae"),
        ("auth-method", {"Name": "m", "Type": "jwt", "TokenNameFormat": "a"}, 400, "from a Consul later than 1.16.1"),
    ],
)
async def test_what_would_grant_less_than_it_says_is_refused(
    agent: MemoryAgent, path: str, body: Any, status: int, words: str
) -> None:
    assert words in await put(agent, path, body, status)


async def test_a_restored_token_with_an_unknown_template_has_no_rights_and_can_be_sent_back(agent: MemoryAgent) -> None:
    unknown = [TemplatedPolicy("builtin/nomad-client")]
    agent.backend.consensus.apply(AclSet(Token(ACCESSOR, "secret", templated=unknown)))
    token = await agent.ask("GET", f"/v1/acl/token/{ACCESSOR}", token=MANAGEMENT)
    token = await put(agent, f"token/{ACCESSOR}", {**token, "Description": "changed"})
    assert token["TemplatedPolicies"] == grant("nomad-client")["TemplatedPolicies"]
    assert await rights_of(agent, token) == set()


async def test_the_templates_are_listed_read_and_previewed_with_acl_read(agent: MemoryAgent) -> None:
    listed = await agent.ask("GET", "/v1/acl/templated-policies", token=MANAGEMENT)
    assert listed.keys() == TEMPLATES.keys() and not listed["builtin/dns"]["Schema"]
    read, preview = (f"/v1/acl/templated-policy/{verb}/builtin/node" for verb in ("name", "preview"))
    assert await agent.ask("GET", read, token=MANAGEMENT) == listed["builtin/node"]
    policy = await agent.ask("POST", preview, {"Name": "db1"}, token=MANAGEMENT)
    assert policy["Rules"] == listed["builtin/node"]["Template"].replace("{{.Name}}", "db1")
    assert "needs the variable Name" in await agent.ask("POST", preview, status=400, token=MANAGEMENT)
    await agent.ask("GET", read, status=403)


async def test_tokens_are_listed_by_the_service_of_their_identity_or_template(agent: MemoryAgent) -> None:
    wanted = grant("service", "web"), {"ServiceIdentities": [{"ServiceName": "web"}]}
    made = [await put(agent, "token", each) for each in (*wanted, grant("node", "web"), grant("service", "db"))]
    listed = await agent.ask("GET", "/v1/acl/tokens?servicename=web", token=MANAGEMENT)
    assert {each["AccessorID"] for each in listed} == {each["AccessorID"] for each in made[:2]}
    await agent.ask("GET", "/v1/acl/tokens?servicename=web&authmethod=ci", status=500, token=MANAGEMENT)


async def test_a_login_gets_the_policy_or_the_templated_policy_that_its_rule_names(
    agent: MemoryAgent, issuer: Issuer
) -> None:
    await put(agent, "policy", {"Name": "red", "Rules": 'key "a" { policy = "read" }'})
    await rule(agent, BindType="policy", BindName="${value.team}")
    assert await rights_of(agent, await login(agent, issuer.token())) == {"key:read:a"}
    await login(agent, issuer.token(team="blue"), 403)
    await rule(agent, BindType="templated-policy", BindName="builtin/node", BindVars={"Name": "${value.team}.1"})
    token = await login(agent, issuer.token(team="blue"))
    assert await rights_of(agent, token, "node:write:blue.1", "node:write:red.1") == {"node:write:blue.1"}
    await login(agent, issuer.token(team=None), 403)


@pytest.mark.parametrize(("bind_type", "name"), [("group", "web"), ("templated-policy", "builtin/nomad-client")])
async def test_a_rule_with_an_unknown_type_or_template_is_refused_and_grants_nothing_if_it_was_restored(
    agent: MemoryAgent, issuer: Issuer, bind_type: str, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert "unknown" in await rule(agent, 500, BindType=bind_type, BindName=name)
    agent.backend.consensus.apply(AclSet(BindingRule("restored", "ci", "", "", bind_type, name)))
    await login(agent, issuer.token(), 403)
    assert "A binding rule grants nothing" in caplog.text


async def test_an_update_by_an_older_consul_agent_keeps_the_fields_that_it_does_not_know(agent: MemoryAgent) -> None:
    async def updated(**fields: Any) -> set[str]:
        argument = {"Token": MANAGEMENT, "ACLToken": {"AccessorID": ACCESSOR, "Description": "changed", **fields}}
        assert not (await call_rpc(agent.dispatcher, "ACL.TokenSet", argument))[0]
        token = await agent.ask("GET", f"/v1/acl/token/{ACCESSOR}", token=MANAGEMENT)
        return token.keys() & {"Name", "TemplatedPolicies"}

    await put(agent, "token", {"AccessorID": ACCESSOR, "Name": "dns", **grant("dns")})
    assert await updated() == {"Name", "TemplatedPolicies"}
    assert await updated(TemplatedPolicies=None) == {"Name"}


def test_only_the_new_fields_and_bind_types_need_data_format_10() -> None:
    token, binding = Token(ACCESSOR, "secret"), BindingRule("id", "ci", "", "", "role", "r")
    replace = msgspec.structs.replace
    later = (
        *(replace(token, templated=[TemplatedPolicy("builtin/dns")]), replace(token, name="named")),
        *(replace(binding, bind_type=name) for name in ("policy", "templated-policy")),
    )
    assert [required_format(AclSet(each)).format for each in (token, binding, *later)] == [2, 2, 10, 10, 10, 10]
