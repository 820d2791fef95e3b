"""Every endpoint with no token, an unknown one, one that may read and one that may write."""

import asyncio
from typing import Any
from urllib.parse import quote

import pytest

from pyconsul.api.blocking import response_of
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent, headers_of, index_of
from tests.support.permissions_table import TABLE, complaint, with_ids
from tests.unit.api.guarded_agent import SomeTokens, guarded_agent

pytestmark = pytest.mark.access_control

FILTERED = "X-Consul-Results-Filtered-By-Acls"
ENDPOINTS = {
    f"{method.decode()} {route.template}": endpoint for route in ROUTES for method, endpoint in route.endpoints.items()
}


def test_every_endpoint_has_a_permission_test_case() -> None:
    unmatched = sorted(set(TABLE) ^ set(ENDPOINTS))
    assert not unmatched, f"add or remove a request in TABLE of tests/support/permissions_table.py for {unmatched}"


@pytest.mark.parametrize("name", sorted(TABLE))
async def test_each_endpoint_enforces_its_permission(name: str) -> None:
    asked, method = TABLE[name], name.partition(" ")[0]
    agent, _, ids = await guarded_agent()
    for token in ("", "unknown", "reading", "writing"):
        answer = await agent.respond(method, with_ids(asked.target, ids), asked.data, token)
        wrong = complaint(
            ENDPOINTS[name].declared.permission, asked, method, token, answer.status, answer.body.decode()
        )
        assert not wrong, f"{name} with {token or 'no'} token: {wrong}: {answer}"
        if method != "GET" and answer.status != 403 and token != "writing":  # the next token needs the same state
            agent, _, ids = await guarded_agent()


async def test_only_requests_with_a_token_get_the_filtered_by_acls_header() -> None:
    agent, _, _ = await guarded_agent(some='key "docker/a" { policy = "read" }')
    await agent.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    for target in ("/v1/kv/docker/?keys", "/v1/kv/docker/?recurse", "/v1/catalog/nodes", "/v1/agent/members"):
        for _ in range(2):  # the second answer may have been kept
            assert headers_of(await agent.respond("GET", target, token="some"))[FILTERED] == "true"
            assert FILTERED not in headers_of(await agent.respond("GET", target, token="managing"))
            assert FILTERED not in headers_of(await agent.respond("GET", target))
    assert FILTERED not in headers_of(await agent.respond("GET", "/v1/kv/docker/a?recurse", token="some"))


async def test_lists_are_cached_per_set_of_permissions() -> None:
    agent, _, _ = await guarded_agent(
        a='key "docker/a" { policy = "read" }',
        b='key "docker/b" { policy = "read" }',
        all='key_prefix "" { policy = "read" }',
    )
    await agent.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    for _ in range(2):
        assert await agent.ask("GET", "/v1/kv/docker/?keys", token="a") == ["docker/a"]
        assert await agent.ask("GET", "/v1/kv/docker/?keys", token="b") == ["docker/b"]
        assert await agent.ask("GET", "/v1/kv/docker/?keys", token="all") == ["docker/a", "docker/b"]
        assert await agent.ask("GET", "/v1/kv/docker/?keys", status=404) == ""
        assert await agent.ask("GET", "/v1/kv/?keys&separator=/", token="a") == ["docker/"]


async def waiting_for_more(agent: MemoryAgent, target: str, token: str) -> asyncio.Future[Response]:
    """A read that waits for the next change."""
    index = index_of(await agent.respond("GET", target, token=token))
    separator = "&" if "?" in target else "?"
    waiting = asyncio.ensure_future(agent.respond("GET", f"{target}{separator}index={index}", token=token))
    await asyncio.sleep(0)
    return waiting


async def test_a_blocking_query_gets_403_after_its_token_is_deleted() -> None:
    agent, tokens, _ = await guarded_agent()
    waiting = await waiting_for_more(agent, "/v1/kv/docker/a", "reading")
    tokens.revoke("reading")
    await agent.ask("PUT", "/v1/kv/docker/a", "secret", token="managing")
    answer = await waiting
    assert (answer.status, answer.body) == (403, b"ACL not found")


@pytest.mark.parametrize(
    ("target", "status"), [("docker/a", 403), ("docker/a?raw", 403), ("docker/?recurse", 404), ("docker/?keys", 404)]
)
async def test_a_blocking_query_gets_no_key_that_is_written_after_its_permission_is_revoked(target, status):
    agent, tokens, _ = await guarded_agent(some='key_prefix "docker/" { policy = "read" }')
    waiting = await waiting_for_more(agent, f"/v1/kv/{target}", "some")
    tokens.give("some", 'key_prefix "docker/" { policy = "deny" }')
    await agent.ask("PUT", "/v1/kv/docker/a", "secret", token="managing")
    assert (await waiting).status == status


@pytest.mark.parametrize("target", ["/v1/session/list", "/v1/session/node/n1"])
async def test_a_blocking_query_gets_no_session_after_its_permission_is_revoked(target):
    agent, tokens, _ = await guarded_agent(some='session "n1" { policy = "read" }')
    waiting = await waiting_for_more(agent, target, "some")
    tokens.give("some", "")
    await agent.ask("PUT", "/v1/session/create", {"Node": "n1", "Checks": []}, token="managing")
    assert (await waiting).body == b"[]"


async def test_a_blocking_query_gets_403_when_its_service_is_renamed_to_a_forbidden_name() -> None:
    agent, _, _ = await guarded_agent(some='service "web" { policy = "read" }')
    await agent.ask("PUT", "/v1/agent/service/register", {"ID": "x", "Name": "web"}, token="managing")
    path = "/v1/agent/service/x"
    known = (await agent.ask("GET", path, token="some"))["ContentHash"]
    waiting = asyncio.create_task(agent.respond("GET", f"{path}?hash={known}", token="some"))
    await asyncio.sleep(0)
    await agent.ask("PUT", "/v1/agent/service/register", {"ID": "x", "Name": "hidden"}, token="managing")
    assert (await waiting).status == 403


@pytest.mark.parametrize(("before", "after"), [("deny", "read"), ("read", "deny")])
async def test_a_blocking_query_is_filtered_by_the_permissions_that_its_token_has_when_it_returns(
    before: str, after: str
) -> None:
    rules = 'node_prefix "" {{ policy = "{0}" }} service_prefix "" {{ policy = "{0}" }}'
    agent, tokens, _ = await guarded_agent(some=rules.format(before))
    waiting = await waiting_for_more(agent, "/v1/health/service/web", "some")
    tokens.give("some", rules.format(after))
    web = {"ID": "web", "Service": "web", "Port": 8080}
    await agent.ask(
        "PUT", "/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.1", "Service": web}, token="managing"
    )
    assert (b"8080" in (await waiting).body) == (after == "read")


async def test_a_blocking_query_gets_403_after_its_permission_is_revoked() -> None:
    agent, tokens, _ = await guarded_agent(some='acl = "read"')
    waiting = await waiting_for_more(agent, "/v1/acl/tokens", "some")
    tokens.give("some", 'acl = "deny"')
    await agent.ask("PUT", "/v1/acl/token", {"Description": "new"}, token="managing")
    assert (await waiting).status == 403


async def test_reading_the_ca_configuration_needs_operator_write() -> None:
    agent, _, _ = await guarded_agent()
    text = await agent.ask("GET", "/v1/connect/ca/configuration", status=403, token="reading")
    assert "lacks permission 'operator:write'" in text
    assert "Config" in await agent.ask("GET", "/v1/connect/ca/configuration", token="writing")


async def test_acl_hidden_and_nonexistent_resources_give_identical_responses() -> None:
    agent, _, _ = await guarded_agent()
    for path in ("catalog/node", "catalog/node-services", "health/node", "catalog/service", "coordinate/node", "kv"):
        hidden, missing = [await agent.respond("GET", f"/v1/{path}/{name}") for name in ("n1", "n2")]
        assert (hidden.status, headers_of(hidden)) == (missing.status, headers_of(missing)), path
        assert hidden.body.replace(b"n1", b"n2") == missing.body, path


@pytest.mark.parametrize(
    ("path", "selector"),
    [("catalog/nodes", "Node"), ("catalog/service/web", "Node"), ("health/service/web", "Node.Node")],
)
async def test_filter_expressions_leak_nothing_about_acl_hidden_nodes(path: str, selector: str) -> None:
    agent, _, _ = await guarded_agent(some='service "web" { policy = "read" } node "other" { policy = "read" }')
    answers = {
        (answer.status, tuple(headers_of(answer).items()), answer.body)
        for expression in (f"{selector} == n1", f"{selector} != n1")
        for answer in [await agent.respond("GET", f"/v1/{path}?filter={quote(expression)}", token="some")]
    }
    assert len(answers) == 1 and answers.pop()[2] == b"[]"


async def test_read_permission_on_the_source_service_makes_an_intention_visible() -> None:
    agent, _, _ = await guarded_agent(db='service "db" { policy = "read" }')
    more = {"SourceName": "other", "DestinationName": "web", "Action": "deny"}
    await agent.ask("POST", "/v1/connect/intentions", more, token="managing")
    assert [one["SourceName"] for one in await agent.ask("GET", "/v1/connect/intentions", token="db")] == ["db"]


async def test_service_read_shows_wildcard_intentions() -> None:
    agent, _, _ = await guarded_agent(a='service "a" { policy = "read" }')
    for_all = "/v1/connect/intentions/exact?source=*&destination=*"
    await agent.ask("PUT", for_all, {"Action": "deny"}, token="managing")
    found = await agent.ask("GET", "/v1/connect/intentions/match?by=destination&name=a", token="a")
    assert [(each["SourceName"], each["Action"]) for each in found["a"]] == [("*", "deny")]


async def test_copying_an_intentions_legacy_id_does_not_allow_updating_or_deleting_it() -> None:
    agent, _, ids = await guarded_agent(a='service "a" { policy = "write" intentions = "write" }')
    own = {"Name": "db", "Action": "allow", "LegacyID": ids["/v1/connect/intentions"]}
    await agent.ask("PUT", "/v1/config", {"Kind": "service-intentions", "Name": "a", "Sources": [own]}, token="a")
    path = f"/v1/connect/intentions/{own['LegacyID']}"
    change = {"SourceName": "db", "DestinationName": "web", "Action": "deny"}
    for method, body in (("PUT", change), ("DELETE", None)):
        assert "'intention:write' on \"web\"" in await agent.ask(method, path, body, 403, "a")
    assert [one["DestinationName"] for one in await agent.ask("GET", "/v1/connect/intentions", token="a")] == ["a"]
    assert (await agent.ask("GET", path, token="managing"))["DestinationName"] == "web"


async def test_listing_keys_needs_list_permission_with_enable_key_list_policy() -> None:
    agent, _, _ = await guarded_agent(
        reads='key_prefix "docker/" { policy = "read" }', lists='key_prefix "docker/" { policy = "list" }'
    )
    agent.api.config = agent_config(acl={"enable_key_list_policy": True})
    text = await agent.ask("GET", "/v1/kv/docker/?keys", status=403, token="reads")
    assert text == "Permission denied: token with AccessorID 'reads' lacks permission 'key:list' on \"docker/\""
    assert await agent.ask("GET", "/v1/kv/docker/?keys", token="lists") == ["docker/a"]


async def test_a_registration_cannot_replace_a_check_or_node_that_its_token_may_not_write() -> None:
    agent, _, _ = await guarded_agent(some='service "web" { policy = "write" } node "new" { policy = "write" }')
    node_id = "11111111-2222-3333-4444-555555555555"
    old = {"Node": "old", "ID": node_id, "Address": "10.0.0.2"}
    for service in ("web", "db"):
        check = {"CheckID": f"{service}-c", "ServiceID": service}
        given = {**old, "Service": {"Service": service}, "Checks": [check, {"CheckID": "node-c"}]}
        await agent.ask("PUT", "/v1/catalog/register", given, token="managing")
    renamed = {"Node": "new", "ID": node_id, "Address": "10.0.0.2"}
    refused: list[tuple[dict[str, Any], str]] = [
        ({**old, "Check": {"CheckID": "db-c", "ServiceID": "web"}}, "'service:write' on \"db\""),
        ({**old, "Check": {"CheckID": "node-c", "ServiceID": "web"}}, "'node:write' on \"old\""),
        (renamed, "'node:write' on \"old\""),
    ]
    for given, right in refused:
        assert right in await agent.ask("PUT", "/v1/catalog/register", given, 403, "some")
    await agent.ask(
        "PUT", "/v1/catalog/register", {**old, "Check": {"CheckID": "web-c", "ServiceID": "web"}}, token="some"
    )
    answer = await agent.ask("PUT", "/v1/txn", [{"Node": {"Verb": "set", "Node": renamed}}], 409, "some")
    assert "'node:write' on \"old\"" in answer["Errors"][0]["What"]


async def test_a_local_registration_cannot_replace_or_alias_what_its_token_may_not_access() -> None:
    agent, _, _ = await guarded_agent(some='service "mine" { policy = "write" }')
    node = {"Node": agent.backend.node_name, "Address": "127.0.0.1"}
    critical = {"CheckID": "service:db", "Name": "db", "ServiceID": "db", "Status": "critical", "Output": "password=x"}
    given = {**node, "Service": {"Service": "db"}, "Checks": [critical, {"CheckID": "serfHealth", "Name": "node"}]}
    await agent.ask("PUT", "/v1/catalog/register", given, token="managing")
    other = {"Node": "n1", "Address": "10.0.0.1", "Service": {"ID": "mine", "Service": "db"}}
    await agent.ask("PUT", "/v1/catalog/register", other, token="managing")

    async def refused(path: str, **fields: object) -> str:
        text: str = await agent.ask("PUT", f"/v1/agent/{path}", {"Name": "mine", **fields}, 403, "some")
        return text

    assert "'service:write' on \"db\"" in await refused("service/register", ID="DB")
    for check_id, right in (("serfHealth", "'node:write'"), ("service:db", "'service:write' on \"db\"")):
        assert right in await refused("service/register", Check={"CheckID": check_id, "TTL": "1h"})
    assert "'service:read' on \"db\"" in await refused("service/register", Check={"AliasService": "db"})
    elsewhere = {"AliasNode": "n1", "AliasService": "mine"}
    assert "'service:read' on \"db\"" in await refused("service/register", Check=elsewhere)
    await agent.ask("PUT", "/v1/agent/service/register", {"Name": "mine"}, token="some")
    assert "'node:write'" in await refused("check/register", ID="serfHealth", ServiceID="mine", TTL="1h")
    assert "'node:read'" in await refused("check/register", ID="a", ServiceID="mine", AliasNode="n1")
    own = {"Check": {"TTL": "1h"}, "Connect": {"SidecarService": {}}}
    await agent.ask("PUT", "/v1/agent/service/register", {"Name": "mine", **own}, token="managing")


async def test_a_client_agent_protects_service_and_check_ids_case_insensitively() -> None:
    agent, _, _ = await guarded_agent(some='service "mine" { policy = "write" }')
    check = {"CheckID": "c", "TTL": "1h"}
    await agent.ask(
        "PUT", "/v1/agent/service/register", {"ID": "app", "Name": "secret", "Check": check}, token="managing"
    )
    agent.api.resolver.prefetch = lambda secret: None
    for taken in ({"ID": "APP"}, {"Check": {**check, "CheckID": "C"}}):
        text = await agent.ask("PUT", "/v1/agent/service/register", {"Name": "mine", **taken}, 403, "some")
        assert "'service:write' on \"secret\"" in text
    node = {"Name": "mine", "Check": {**check, "CheckID": "serfHealth"}}
    assert "'node:write'" in await agent.ask("PUT", "/v1/agent/service/register", node, 403, "some")


async def test_a_transaction_reports_the_index_of_each_operation_that_acls_deny() -> None:
    agent, _, _ = await guarded_agent(some='key "docker/a" { policy = "write" }')
    ops = [{"KV": {"Verb": "set", "Key": f"docker/{name}", "Value": ""}} for name in "abc"]
    answer = await agent.ask("PUT", "/v1/txn", ops, 409, "some")
    assert [error["OpIndex"] for error in answer["Errors"]] == [1, 2]
    reads = [{"KV": {"Verb": "get", "Key": "docker/a"}}, {"KV": {"Verb": "get-tree", "Key": "docker/"}}]
    assert len((await agent.ask("PUT", "/v1/txn", reads, token="some"))["Results"]) == 2
    answer = await agent.ask("PUT", "/v1/txn", reads)
    assert (answer["Results"], answer["ResultsFilteredByACLs"]) == ([], False)


async def test_cross_site_browser_requests_get_403_only_if_the_anonymous_token_has_permissions() -> None:
    browser = {b"host": b"elsewhere.example:8500", b"accept-language": b"en"}
    for rules, status in (('node_prefix "" { policy = "read" }', 403), ("", 200)):
        agent = MemoryAgent()
        agent.api.config = agent_config(acl={"enabled": True, "default_policy": "deny"})
        agent.api.resolver = SomeTokens(anonymous=rules)
        request = Request(b"GET", b"/v1/catalog/nodes", browser, b"", 0, from_page=True)
        assert (await response_of(agent.app.handle(request))).status == status


async def test_gateway_services_and_intention_config_entries_are_acl_filtered() -> None:
    agent, _, _ = await guarded_agent(some='service "gate" { policy = "read" }')
    for destination in ("hidden", "gate"):
        entry = {"Kind": "service-intentions", "Name": destination, "Sources": [{"Name": "gate", "Action": "allow"}]}
        await agent.ask("PUT", "/v1/config", entry, token="managing")
    assert await agent.ask("GET", "/v1/catalog/gateway-services/gate", token="some") == []
    assert [each["Name"] for each in await agent.ask("GET", "/v1/config/service-intentions", token="some")] == ["gate"]
    rules = await agent.ask("GET", "/v1/connect/intentions", token="some")
    assert {each["DestinationName"] for each in rules} == {"gate", "hidden"}, "as in Consul, it sees its own sources"
