"""Tokens, policies and roles over HTTP, where the recordings do not look."""

import msgspec
import pytest

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.codec import json
from pyconsul.model.acl import Policy, Token
from pyconsul.net.http.response import StreamedResponse
from pyconsul.state.fsm.commands import AclSet
from pyconsul.testing.local_backend import tokens_of
from tests.kit.memory import MANAGEMENT, MemoryAgent, headers_of

pytestmark = pytest.mark.access_control


async def guarded() -> MemoryAgent:
    return await MemoryAgent().with_acls(token="")


@pytest.mark.gate
async def test_a_policy_may_have_a_megabyte_of_rules() -> None:
    agent = await guarded()
    rules = "\n".join(f'key_prefix "app/{at:05}/" {{ policy = "write" }}' for at in range(24_000))
    assert len(rules) > 1_000_000
    token = await agent.create_token(rules)
    assert await agent.ask("PUT", "/v1/kv/app/23999/x", 1, token=token["SecretID"])
    await agent.ask("PUT", "/v1/kv/app/24000/x", 1, 403, token=token["SecretID"])


async def test_a_stored_policy_still_grants_its_permissions_when_its_text_no_longer_parses() -> None:
    """As after an update that reads rules more strictly."""
    agent = await guarded()
    token = await agent.create_token('key "a" { policy = "write" }')
    (policy,) = agent.backend.consensus.store.acl.policies.find("name", "p")
    changed = Policy(policy.id, "p", "", 'key "a" { politics = ', policy.rules)
    agent.backend.consensus.apply(AclSet(changed))
    assert await agent.ask("PUT", "/v1/kv/a", 1, token=token["SecretID"])
    shown = await agent.ask("GET", f"/v1/acl/policy/{policy.id}", token=MANAGEMENT)
    assert shown["Rules"] == changed.text
    again = await agent.ask("PUT", f"/v1/acl/policy/{policy.id}", {**shown, "Description": "d"}, 500, token=MANAGEMENT)
    assert again.startswith("Failed to parse ACL rules")


async def test_writing_a_policy_warns_of_rules_without_effect(caplog: pytest.LogCaptureFixture) -> None:
    agent = await guarded()
    rules = 'key_prefix "" { policy = "write" }\nkéy "a" { policy = "write" }'
    body = json.encode({"Name": "p", "Rules": rules})
    answer = await agent.respond("PUT", "/v1/acl/policy", body, MANAGEMENT)
    assert answer.status == 200 and json.decode(answer.body)["Rules"] == rules
    warnings = headers_of(answer)["X-Pyconsul-Warnings"]
    doubt = 'There is no resource "kéy", so its rules have no effect. Did you mean key?'
    assert warnings.isascii() and json.decode(warnings.encode()) == [doubt]
    assert [record.getMessage() for record in caplog.records] == [f'ACL policy "p": {doubt}']
    clear = json.encode({"Name": "q", "Rules": 'key "a" { policy = "deny" }'})
    assert "X-Pyconsul-Warnings" not in headers_of(await agent.respond("PUT", "/v1/acl/policy", clear, MANAGEMENT))


async def test_a_deny_without_effect_is_refused_in_new_rules_but_a_stored_policy_keeps_it() -> None:
    agent, rules = await guarded(), 'key_prefx "secret/" { policy = "deny" }'
    refusal = await agent.ask("PUT", "/v1/acl/policy", {"Name": "p", "Rules": rules}, 500, token=MANAGEMENT)
    assert "would allow more than it says" in refusal and refusal.endswith("Did you mean key_prefix?")
    path = f"/v1/acl/policy/{(await agent.ask('PUT', '/v1/acl/policy', {'Name': 'p'}, token=MANAGEMENT))['ID']}"
    assert await agent.ask("PUT", path, {"Name": "p", "Rules": rules}, 500, token=MANAGEMENT) == refusal
    (policy,) = agent.backend.consensus.store.acl.policies.find("name", "p")
    agent.backend.consensus.apply(AclSet(msgspec.structs.replace(policy, text=rules)))
    assert (await agent.ask("PUT", path, {"Name": "renamed", "Rules": rules}, token=MANAGEMENT))["Rules"] == rules


async def test_a_policy_that_cannot_be_read_does_not_stop_a_restore(caplog: pytest.LogCaptureFixture) -> None:
    old, new = await guarded(), await guarded()
    token = await old.create_token('key "a" { policy = "write" }')
    (policy,) = old.backend.consensus.store.acl.policies.find("name", "p")
    old.backend.consensus.apply(AclSet(msgspec.structs.replace(policy, text="key a")))
    saved = await old.respond("GET", "/v1/snapshot", token=MANAGEMENT)
    assert isinstance(saved, StreamedResponse)
    answer = await new.respond("PUT", "/v1/snapshot", b"".join([piece async for piece in saved.pieces]), MANAGEMENT)
    assert answer.status == 200
    assert 'ACL policy \\"p\\": Failed to parse ACL rules: ' in headers_of(answer)["X-Pyconsul-Warnings"]
    assert 'ACL policy "p"' in caplog.text
    assert (await new.ask("GET", f"/v1/acl/policy/{policy.id}", token=MANAGEMENT))["Rules"] == "key a"
    await new.ask("GET", "/v1/kv/a", status=403, token=token["SecretID"])


async def test_a_role_keeps_its_policy_when_the_policy_is_renamed() -> None:
    agent = await guarded()
    policy = await agent.ask("PUT", "/v1/acl/policy", {"Name": "old", "Rules": 'operator = "read"'}, token=MANAGEMENT)
    await agent.ask("PUT", "/v1/acl/role", {"Name": "r", "Policies": [{"Name": "old"}]}, token=MANAGEMENT)
    token = await agent.ask("PUT", "/v1/acl/token", {"Roles": [{"Name": "r"}]}, token=MANAGEMENT)
    await agent.ask("PUT", f"/v1/acl/policy/{policy['ID']}", {**policy, "Name": "new"}, token=MANAGEMENT)
    role = await agent.ask("GET", "/v1/acl/role/name/r", token=MANAGEMENT)
    assert role["Policies"] == [{"ID": policy["ID"], "Name": "new"}]
    await agent.ask("GET", "/v1/operator/autopilot/configuration", token=token["SecretID"])


@pytest.mark.parametrize("secret", ["no-uuid", "é", "\udcff", "' or 1=1", MANAGEMENT + "0", "x" * 100_000])
async def test_a_request_with_an_unknown_token_gets_403_acl_not_found(secret: str) -> None:
    agent = await guarded()
    assert await agent.ask("GET", "/v1/kv/a", status=403, token=secret) == "ACL not found"


async def test_a_long_token_list_is_streamed_in_sorted_chunks() -> None:
    agent = await guarded()
    for at in range(1200):
        agent.backend.consensus.apply(AclSet(Token(f"a{at:04}", f"s{at:04}", policies=[MANAGEMENT_ID])))
    answer = await agent.respond("GET", "/v1/acl/tokens", token=MANAGEMENT)
    assert isinstance(answer, StreamedResponse)
    parts = [json.decode(part) async for part in answer.pieces]
    assert len(parts) == 5
    found = [token for part in parts for token in part]
    assert [token["SecretID"] for token in found] == sorted(token["SecretID"] for token in found)
    assert len(found) == 1202


async def test_acl_read_permission_shows_secret_ids_only_through_token_self() -> None:
    agent = await guarded()
    token = await agent.create_token('acl = "read"')
    listed = await agent.ask("GET", "/v1/acl/tokens", token=token["SecretID"])
    assert {each["SecretID"] for each in listed} == {"<hidden>"}
    own = await agent.ask("GET", "/v1/acl/token/self", token=token["SecretID"])
    assert own["SecretID"] == token["SecretID"]


@pytest.mark.parametrize("path", ["/v1/acl/tokens", "/v1/acl/token/self", "/v1/acl/replication"])
async def test_acl_endpoints_give_401_while_acls_are_disabled(path: str) -> None:
    assert await MemoryAgent().ask("GET", path, status=401) == "ACL support disabled"


async def test_bootstrap_returns_a_working_token_and_is_refused_the_second_time() -> None:
    agent = MemoryAgent()
    agent.api.resolver = await tokens_of(agent.backend, "")
    first = await agent.ask("PUT", "/v1/acl/bootstrap")
    assert await agent.ask("GET", "/v1/acl/tokens", token=first["SecretID"])
    refused = await agent.ask("PUT", "/v1/acl/bootstrap", status=403)
    assert refused.startswith("Permission denied: ACL bootstrap no longer allowed (reset index: ")


async def test_an_empty_id_or_secret_id_in_a_token_or_policy_update_counts_as_absent() -> None:
    """Terraform and others send all fields."""
    agent = await guarded()
    made = await agent.ask("PUT", "/v1/acl/token", {"Description": "old"}, token=MANAGEMENT)
    change = {"AccessorID": made["AccessorID"], "SecretID": "", "Description": "new", "Local": False}
    changed = await agent.ask("PUT", f"/v1/acl/token/{made['AccessorID']}", change, token=MANAGEMENT)
    assert (changed["Description"], changed["SecretID"]) == ("new", made["SecretID"])
    policy = await agent.ask("PUT", "/v1/acl/policy", {"Name": "a"}, token=MANAGEMENT)
    await agent.ask("PUT", f"/v1/acl/policy/{policy['ID']}", {"ID": "", "Name": "b"}, token=MANAGEMENT)


async def test_a_policy_name_with_a_slash_is_found_when_url_escaped_once_or_twice() -> None:
    agent = await guarded()
    for path in ("builtin%2Fglobal-read-only", "builtin%252Fglobal-read-only"):
        found = await agent.ask("GET", f"/v1/acl/policy/name/{path}", token=MANAGEMENT)
        assert found["Name"] == "builtin/global-read-only"
