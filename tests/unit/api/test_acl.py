"""Tokens, policies and roles over HTTP, where the recordings do not look."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.codec import json
from pyconsul.model.acl import Policy, Token
from pyconsul.net.http.response import StreamedResponse
from pyconsul.state.fsm.commands import AclSet
from pyconsul.testing.local_api import LocalApi
from pyconsul.testing.local_backend import tokens_of

SECRET = "11111111-2222-3333-4444-555555555555"


async def guarded() -> LocalApi:
    site = LocalApi()
    site.api.resolver = await tokens_of(site.backend, SECRET)
    return site


async def token_with(site: LocalApi, rules: str) -> dict[str, Any]:
    policy = await site.ask("PUT", "/v1/acl/policy", {"Name": "p", "Rules": rules}, token=SECRET)
    made: dict[str, Any] = await site.ask("PUT", "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}, token=SECRET)
    return made


async def test_rules_of_a_megabyte() -> None:
    site = LocalApi()
    site.api.resolver = await tokens_of(site.backend, SECRET)
    rules = "\n".join(f'key_prefix "app/{at:05}/" {{ policy = "write" }}' for at in range(24_000))
    assert len(rules) > 1_000_000
    token = await token_with(site, rules)
    assert await site.ask("PUT", "/v1/kv/app/23999/x", 1, token=token["SecretID"])
    await site.ask("PUT", "/v1/kv/app/24000/x", 1, 403, token=token["SecretID"])


async def test_a_policy_keeps_its_meaning_when_its_text_no_longer_parses() -> None:
    """As after an update that reads rules more strictly."""
    site = await guarded()
    token = await token_with(site, 'key "a" { policy = "write" }')
    (policy,) = site.backend.consensus.store.acl.policies.find("name", "p")
    changed = Policy(policy.id, "p", "", 'key "a" { politics = ', policy.rules)
    site.backend.consensus.apply(AclSet(changed))
    assert await site.ask("PUT", "/v1/kv/a", 1, token=token["SecretID"])
    shown = await site.ask("GET", f"/v1/acl/policy/{policy.id}", token=SECRET)
    assert shown["Rules"] == changed.text
    again = await site.ask("PUT", f"/v1/acl/policy/{policy.id}", {**shown, "Description": "d"}, 500, token=SECRET)
    assert again.startswith("Failed to parse ACL rules")


async def test_whoever_writes_a_policy_learns_what_has_no_effect(caplog: pytest.LogCaptureFixture) -> None:
    site = await guarded()
    rules = 'key_prefix "" { policy = "write" }\nkéy "a" { policy = "deny" }'
    body = json.encode({"Name": "p", "Rules": rules})
    answer = await site.respond("PUT", "/v1/acl/policy", body, SECRET)
    assert answer.status == 200 and json.decode(answer.body)["Rules"] == rules
    *_, head = answer.head.decode("ascii").strip().split("\r\n")
    name, _, warnings = head.partition(": ")
    doubt = 'There is no resource "kéy", so its rules have no effect. Did you mean key?'
    assert (name, json.decode(warnings.encode())) == ("X-Pyconsul-Warnings", [doubt])
    assert [record.getMessage() for record in caplog.records] == [f'ACL policy "p": {doubt}']
    clear = json.encode({"Name": "q", "Rules": 'key "a" { policy = "deny" }'})
    assert b"Warnings" not in (await site.respond("PUT", "/v1/acl/policy", clear, SECRET)).head


async def test_a_policy_that_cannot_be_read_does_not_stop_a_restore(caplog: pytest.LogCaptureFixture) -> None:
    old, new = await guarded(), await guarded()
    token = await token_with(old, 'key "a" { policy = "write" }')
    (policy,) = old.backend.consensus.store.acl.policies.find("name", "p")
    old.backend.consensus.apply(AclSet(msgspec.structs.replace(policy, text="key a")))
    saved = await old.respond("GET", "/v1/snapshot", token=SECRET)
    assert isinstance(saved, StreamedResponse)
    answer = await new.respond("PUT", "/v1/snapshot", b"".join([piece async for piece in saved.pieces]), SECRET)
    assert answer.status == 200
    assert b'ACL policy \\"p\\": Failed to parse ACL rules: ' in answer.head
    assert 'ACL policy "p"' in caplog.text
    assert (await new.ask("GET", f"/v1/acl/policy/{policy.id}", token=SECRET))["Rules"] == "key a"
    await new.ask("GET", "/v1/kv/a", status=403, token=token["SecretID"])


async def test_a_link_survives_the_new_name_of_its_policy() -> None:
    site = await guarded()
    policy = await site.ask("PUT", "/v1/acl/policy", {"Name": "old", "Rules": 'operator = "read"'}, token=SECRET)
    await site.ask("PUT", "/v1/acl/role", {"Name": "r", "Policies": [{"Name": "old"}]}, token=SECRET)
    token = await site.ask("PUT", "/v1/acl/token", {"Roles": [{"Name": "r"}]}, token=SECRET)
    await site.ask("PUT", f"/v1/acl/policy/{policy['ID']}", {**policy, "Name": "new"}, token=SECRET)
    role = await site.ask("GET", "/v1/acl/role/name/r", token=SECRET)
    assert role["Policies"] == [{"ID": policy["ID"], "Name": "new"}]
    await site.ask("GET", "/v1/operator/autopilot/configuration", token=token["SecretID"])


@pytest.mark.parametrize("secret", ["no-uuid", "é", "\udcff", "' or 1=1", SECRET + "0", "x" * 100_000])
async def test_what_is_no_token(secret: str) -> None:
    site = await guarded()
    assert await site.ask("GET", "/v1/kv/a", status=403, token=secret) == "ACL not found"


async def test_a_long_list_comes_in_parts() -> None:
    site = await guarded()
    for at in range(1200):
        site.backend.consensus.apply(AclSet(Token(f"a{at:04}", f"s{at:04}", policies=[MANAGEMENT_ID])))
    answer = await site.respond("GET", "/v1/acl/tokens", token=SECRET)
    assert isinstance(answer, StreamedResponse)
    parts = [json.decode(part) async for part in answer.pieces]
    assert len(parts) == 5
    found = [token for part in parts for token in part]
    assert [token["SecretID"] for token in found] == sorted(token["SecretID"] for token in found)
    assert len(found) == 1202


async def test_only_what_may_be_changed_shows_its_secret() -> None:
    site = await guarded()
    token = await token_with(site, 'acl = "read"')
    listed = await site.ask("GET", "/v1/acl/tokens", token=token["SecretID"])
    assert {each["SecretID"] for each in listed} == {"<hidden>"}
    own = await site.ask("GET", "/v1/acl/token/self", token=token["SecretID"])
    assert own["SecretID"] == token["SecretID"]


@pytest.mark.parametrize("path", ["/v1/acl/tokens", "/v1/acl/token/self", "/v1/acl/replication"])
async def test_while_access_control_is_off(path: str) -> None:
    assert await LocalApi().ask("GET", path, status=401) == "ACL support disabled"


async def test_bootstrapping_gives_one_token() -> None:
    site = LocalApi()
    site.api.resolver = await tokens_of(site.backend, "")
    first = await site.ask("PUT", "/v1/acl/bootstrap")
    assert await site.ask("GET", "/v1/acl/tokens", token=first["SecretID"])
    refused = await site.ask("PUT", "/v1/acl/bootstrap", status=403)
    assert refused.startswith("Permission denied: ACL bootstrap no longer allowed (reset index: ")


async def test_what_is_empty_in_an_update_is_not_given() -> None:
    """Terraform and others send all fields."""
    site = await guarded()
    made = await site.ask("PUT", "/v1/acl/token", {"Description": "old"}, token=SECRET)
    change = {"AccessorID": made["AccessorID"], "SecretID": "", "Description": "new", "Local": False}
    changed = await site.ask("PUT", f"/v1/acl/token/{made['AccessorID']}", change, token=SECRET)
    assert (changed["Description"], changed["SecretID"]) == ("new", made["SecretID"])
    policy = await site.ask("PUT", "/v1/acl/policy", {"Name": "a"}, token=SECRET)
    await site.ask("PUT", f"/v1/acl/policy/{policy['ID']}", {"ID": "", "Name": "b"}, token=SECRET)


async def test_a_name_with_a_slash_is_escaped_twice() -> None:
    site = await guarded()
    for path in ("builtin%2Fglobal-read-only", "builtin%252Fglobal-read-only"):
        found = await site.ask("GET", f"/v1/acl/policy/name/{path}", token=SECRET)
        assert found["Name"] == "builtin/global-read-only"
