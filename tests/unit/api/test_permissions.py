"""Every endpoint with no token, an unknown one, one that may read and one that may write."""

from __future__ import annotations

import asyncio
import re
from typing import Any
from urllib.parse import quote

import pytest

from pyconsul.acl.authorizer import DENY_ALL, MANAGE_ALL, Authorizer
from pyconsul.acl.resolver import ANONYMOUS_ID, ResolvedToken, UnknownTokenError
from pyconsul.acl.rules import parse_rules
from pyconsul.api.blocking import response_of
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_api import LocalApi
from tests.support.permissions_table import IDS, SITE, TABLE, TOKENS, complaint, with_ids

ENDPOINTS = {
    f"{method.decode()} {route.template}": endpoint for route in ROUTES for method, endpoint in route.endpoints.items()
}


class SomeTokens:
    """A resolver with these tokens; their accessors are their secrets."""

    prefetch = None

    def __init__(self, **rules: str) -> None:
        self._known: dict[str, Authorizer] = {"managing": MANAGE_ALL}
        for secret, text in rules.items():
            self.give(secret, text)

    def give(self, secret: str, rules: str) -> None:
        self._known[secret] = Authorizer(parse_rules(rules), default=False)

    def resolve(self, secret: str) -> ResolvedToken:
        if not secret:
            return ResolvedToken(ANONYMOUS_ID, self._known.get("anonymous", DENY_ALL))
        if secret not in self._known:
            raise UnknownTokenError
        return ResolvedToken(secret, self._known[secret])

    def revoke(self, secret: str) -> None:
        del self._known[secret]


async def guarded_site(**rules: str) -> tuple[LocalApi, SomeTokens, dict[str, str]]:
    """An API with access control and something in it. Returns the IDs of what has one, too."""
    site, tokens = LocalApi(), SomeTokens(**(rules or TOKENS))
    ids: dict[str, str] = {}
    await site.backend.ca.begin()
    events = site.api.events
    site.backend.agent.deliver = lambda name, payload, time: events.receive(name, payload, time, "", {})
    site.api.resolver = tokens
    for method, target, body in SITE:
        answer = await site.ask(method, target, body, token="managing")
        if target in IDS:
            ids[target] = answer["ID"]
    site.backend.agent.write_coordinates_now()
    return site, tokens, ids


def test_every_endpoint_is_in_the_table() -> None:
    assert set(TABLE) == set(ENDPOINTS)


@pytest.mark.parametrize("name", sorted(TABLE))
async def test_endpoint(name: str) -> None:
    asked, method = TABLE[name], name.partition(" ")[0]
    for token in ("", "unknown", "reading", "writing"):
        site, _, ids = await guarded_site()
        answer = await site.respond(method, with_ids(asked.target, ids), asked.data, token)
        wrong = complaint(ENDPOINTS[name].permission, asked, method, token, answer.status, answer.body.decode())
        assert not wrong, f"{name} with {token or 'no'} token: {wrong}: {answer}"


async def test_lists_tell_that_something_was_left_out_only_to_those_with_a_token() -> None:
    site, _, _ = await guarded_site(some='key "docker/a" { policy = "read" }')
    await site.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    for target in ("/v1/kv/docker/?keys", "/v1/kv/docker/?recurse", "/v1/catalog/nodes", "/v1/agent/members"):
        for _ in range(2):  # the second answer may have been kept
            assert b"Results-Filtered-By-Acls: true" in (await site.respond("GET", target, token="some")).head
            assert b"Filtered" not in (await site.respond("GET", target, token="managing")).head
            assert b"Filtered" not in (await site.respond("GET", target)).head
    assert b"Filtered" not in (await site.respond("GET", "/v1/kv/docker/a?recurse", token="some")).head


async def test_kept_lists_are_kept_by_what_the_token_may_see() -> None:
    site, _, _ = await guarded_site(
        a='key "docker/a" { policy = "read" }',
        b='key "docker/b" { policy = "read" }',
        all='key_prefix "" { policy = "read" }',
    )
    await site.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    for _ in range(2):
        assert await site.ask("GET", "/v1/kv/docker/?keys", token="a") == ["docker/a"]
        assert await site.ask("GET", "/v1/kv/docker/?keys", token="b") == ["docker/b"]
        assert await site.ask("GET", "/v1/kv/docker/?keys", token="all") == ["docker/a", "docker/b"]
        assert await site.ask("GET", "/v1/kv/docker/?keys", status=404) == ""
        assert await site.ask("GET", "/v1/kv/?keys&separator=/", token="a") == ["docker/"]


async def waiting_for_more(site: LocalApi, target: str, token: str) -> asyncio.Future[Response]:
    """A read that waits for the next change."""
    index = re.search(rb"X-Consul-Index: (\d+)", (await site.respond("GET", target, token=token)).head)
    assert index is not None
    waiting = asyncio.ensure_future(site.respond("GET", f"{target}?index={index[1].decode()}", token=token))
    await asyncio.sleep(0)
    return waiting


async def test_a_waiting_read_ends_when_its_token_is_gone() -> None:
    site, tokens, _ = await guarded_site()
    waiting = await waiting_for_more(site, "/v1/kv/docker/a", "reading")
    tokens.revoke("reading")
    await site.ask("PUT", "/v1/kv/docker/a", "secret", token="managing")
    answer = await waiting
    assert (answer.status, answer.body) == (403, b"ACL not found")


async def test_a_waiting_read_of_a_service_that_has_become_another_is_refused() -> None:
    site, _, _ = await guarded_site(some='service "web" { policy = "read" }')
    await site.ask("PUT", "/v1/agent/service/register", {"ID": "x", "Name": "web"}, token="managing")
    path = "/v1/agent/service/x"
    known = (await site.ask("GET", path, token="some"))["ContentHash"]
    waiting = asyncio.create_task(site.respond("GET", f"{path}?hash={known}", token="some"))
    await asyncio.sleep(0)
    await site.ask("PUT", "/v1/agent/service/register", {"ID": "x", "Name": "hidden"}, token="managing")
    assert (await waiting).status == 403


@pytest.mark.parametrize(("before", "after"), [("deny", "read"), ("read", "deny")])
async def test_a_waiting_read_shows_what_its_token_may_see_now(before: str, after: str) -> None:
    rules = 'node_prefix "" {{ policy = "{0}" }} service_prefix "" {{ policy = "{0}" }}'
    site, tokens, _ = await guarded_site(some=rules.format(before))
    waiting = await waiting_for_more(site, "/v1/health/service/web", "some")
    tokens.give("some", rules.format(after))
    web = {"ID": "web", "Service": "web", "Port": 8080}
    await site.ask(
        "PUT", "/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.1", "Service": web}, token="managing"
    )
    assert (b"8080" in (await waiting).body) == (after == "read")


async def test_a_waiting_read_is_refused_when_its_right_is_gone() -> None:
    site, tokens, _ = await guarded_site(some='acl = "read"')
    waiting = await waiting_for_more(site, "/v1/acl/tokens", "some")
    tokens.give("some", 'acl = "deny"')
    await site.ask("PUT", "/v1/acl/token", {"Description": "new"}, token="managing")
    assert (await waiting).status == 403


async def test_only_who_may_replace_the_key_of_the_authority_may_read_it() -> None:
    site, _, _ = await guarded_site()
    text = await site.ask("GET", "/v1/connect/ca/configuration", status=403, token="reading")
    assert "lacks permission 'operator:write'" in text
    assert "Config" in await site.ask("GET", "/v1/connect/ca/configuration", token="writing")


async def test_a_missing_thing_and_a_hidden_one_look_the_same() -> None:
    site, _, _ = await guarded_site()
    for path in ("catalog/node", "catalog/node-services", "health/node", "catalog/service", "coordinate/node", "kv"):
        hidden, missing = [await site.respond("GET", f"/v1/{path}/{name}") for name in ("n1", "n2")]
        assert (hidden.status, hidden.head) == (missing.status, missing.head), path
        assert hidden.body.replace(b"n1", b"n2") == missing.body, path


@pytest.mark.parametrize(
    ("path", "selector"),
    [("catalog/nodes", "Node"), ("catalog/service/web", "Node"), ("health/service/web", "Node.Node")],
)
async def test_a_filter_tells_nothing_of_what_is_hidden(path: str, selector: str) -> None:
    site, _, _ = await guarded_site(some='service "web" { policy = "read" } node "other" { policy = "read" }')
    answers = {
        (answer.status, answer.head, answer.body)
        for expression in (f"{selector} == n1", f"{selector} != n1")
        for answer in [await site.respond("GET", f"/v1/{path}?filter={quote(expression)}", token="some")]
    }
    assert len(answers) == 1 and answers.pop()[2] == b"[]"


async def test_sources_and_destinations_of_intentions_have_rights_of_their_own() -> None:
    site, _, _ = await guarded_site(db='service "db" { policy = "read" }')
    more = {"SourceName": "other", "DestinationName": "web", "Action": "deny"}
    await site.ask("POST", "/v1/connect/intentions", more, token="managing")
    assert [one["SourceName"] for one in await site.ask("GET", "/v1/connect/intentions", token="db")] == ["db"]


async def test_who_sees_a_service_sees_the_intentions_for_all_services() -> None:
    site, _, _ = await guarded_site(a='service "a" { policy = "read" }')
    for_all = "/v1/connect/intentions/exact?source=*&destination=*"
    await site.ask("PUT", for_all, {"Action": "deny"}, token="managing")
    found = await site.ask("GET", "/v1/connect/intentions/match?by=destination&name=a", token="a")
    assert [(each["SourceName"], each["Action"]) for each in found["a"]] == [("*", "deny")]


async def test_the_id_of_an_intention_gives_no_right_to_it() -> None:
    site, _, ids = await guarded_site(a='service "a" { policy = "write" intentions = "write" }')
    own = {"Name": "db", "Action": "allow", "LegacyID": ids["/v1/connect/intentions"]}
    await site.ask("PUT", "/v1/config", {"Kind": "service-intentions", "Name": "a", "Sources": [own]}, token="a")
    path = f"/v1/connect/intentions/{own['LegacyID']}"
    change = {"SourceName": "db", "DestinationName": "web", "Action": "deny"}
    for method, body in (("PUT", change), ("DELETE", None)):
        assert "'intention:write' on \"web\"" in await site.ask(method, path, body, 403, "a")
    assert [one["DestinationName"] for one in await site.ask("GET", "/v1/connect/intentions", token="a")] == ["a"]
    assert (await site.ask("GET", path, token="managing"))["DestinationName"] == "web"


async def test_listing_keys_may_need_a_right_of_its_own() -> None:
    site, _, _ = await guarded_site(
        reads='key_prefix "docker/" { policy = "read" }', lists='key_prefix "docker/" { policy = "list" }'
    )
    site.api.config = agent_config(acl={"enable_key_list_policy": True})
    text = await site.ask("GET", "/v1/kv/docker/?keys", status=403, token="reads")
    assert text == "Permission denied: token with AccessorID 'reads' lacks permission 'key:list' on \"docker/\""
    assert await site.ask("GET", "/v1/kv/docker/?keys", token="lists") == ["docker/a"]


async def test_a_registration_replaces_only_what_the_token_may_write() -> None:
    site, _, _ = await guarded_site(some='service "web" { policy = "write" } node "new" { policy = "write" }')
    node_id = "11111111-2222-3333-4444-555555555555"
    old = {"Node": "old", "ID": node_id, "Address": "10.0.0.2"}
    for service in ("web", "db"):
        check = {"CheckID": f"{service}-c", "ServiceID": service}
        given = {**old, "Service": {"Service": service}, "Checks": [check, {"CheckID": "node-c"}]}
        await site.ask("PUT", "/v1/catalog/register", given, token="managing")
    renamed = {"Node": "new", "ID": node_id, "Address": "10.0.0.2"}
    refused: list[tuple[dict[str, Any], str]] = [
        ({**old, "Check": {"CheckID": "db-c", "ServiceID": "web"}}, "'service:write' on \"db\""),
        ({**old, "Check": {"CheckID": "node-c", "ServiceID": "web"}}, "'node:write' on \"old\""),
        (renamed, "'node:write' on \"old\""),
    ]
    for given, right in refused:
        assert right in await site.ask("PUT", "/v1/catalog/register", given, 403, "some")
    await site.ask(
        "PUT", "/v1/catalog/register", {**old, "Check": {"CheckID": "web-c", "ServiceID": "web"}}, token="some"
    )
    answer = await site.ask("PUT", "/v1/txn", [{"Node": {"Verb": "set", "Node": renamed}}], 409, "some")
    assert "'node:write' on \"old\"" in answer["Errors"][0]["What"]


async def test_services_of_an_agent_take_nothing_from_others() -> None:
    site, _, _ = await guarded_site(some='service "mine" { policy = "write" }')
    node = {"Node": site.backend.node_name, "Address": "127.0.0.1"}
    critical = {"CheckID": "service:db", "Name": "db", "ServiceID": "db", "Status": "critical", "Output": "password=x"}
    given = {**node, "Service": {"Service": "db"}, "Checks": [critical, {"CheckID": "serfHealth", "Name": "node"}]}
    await site.ask("PUT", "/v1/catalog/register", given, token="managing")
    other = {"Node": "n1", "Address": "10.0.0.1", "Service": {"ID": "mine", "Service": "db"}}
    await site.ask("PUT", "/v1/catalog/register", other, token="managing")

    async def refused(path: str, **fields: object) -> str:
        text: str = await site.ask("PUT", f"/v1/agent/{path}", {"Name": "mine", **fields}, 403, "some")
        return text

    assert "'service:write' on \"db\"" in await refused("service/register", ID="DB")
    for check_id, right in (("serfHealth", "'node:write'"), ("service:db", "'service:write' on \"db\"")):
        assert right in await refused("service/register", Check={"CheckID": check_id, "TTL": "1h"})
    assert "'service:read' on \"db\"" in await refused("service/register", Check={"AliasService": "db"})
    elsewhere = {"AliasNode": "n1", "AliasService": "mine"}
    assert "'service:read' on \"db\"" in await refused("service/register", Check=elsewhere)
    await site.ask("PUT", "/v1/agent/service/register", {"Name": "mine"}, token="some")
    assert "'node:write'" in await refused("check/register", ID="serfHealth", ServiceID="mine", TTL="1h")
    assert "'node:read'" in await refused("check/register", ID="a", ServiceID="mine", AliasNode="n1")
    own = {"Check": {"TTL": "1h"}, "Connect": {"SidecarService": {}}}
    await site.ask("PUT", "/v1/agent/service/register", {"Name": "mine", **own}, token="managing")


async def test_ids_of_a_client_agents_services_belong_to_them_in_any_case() -> None:
    site, _, _ = await guarded_site(some='service "mine" { policy = "write" }')
    check = {"CheckID": "c", "TTL": "1h"}
    await site.ask(
        "PUT", "/v1/agent/service/register", {"ID": "app", "Name": "secret", "Check": check}, token="managing"
    )
    site.api.prefetch = lambda secret: None
    for taken in ({"ID": "APP"}, {"Check": {**check, "CheckID": "C"}}):
        text = await site.ask("PUT", "/v1/agent/service/register", {"Name": "mine", **taken}, 403, "some")
        assert "'service:write' on \"secret\"" in text
    node = {"Name": "mine", "Check": {**check, "CheckID": "serfHealth"}}
    assert "'node:write'" in await site.ask("PUT", "/v1/agent/service/register", node, 403, "some")


async def test_a_transaction_names_each_operation_that_is_refused() -> None:
    site, _, _ = await guarded_site(some='key "docker/a" { policy = "write" }')
    ops = [{"KV": {"Verb": "set", "Key": f"docker/{name}", "Value": ""}} for name in "abc"]
    answer = await site.ask("PUT", "/v1/txn", ops, 409, "some")
    assert [error["OpIndex"] for error in answer["Errors"]] == [1, 2]
    reads = [{"KV": {"Verb": "get", "Key": "docker/a"}}, {"KV": {"Verb": "get-tree", "Key": "docker/"}}]
    assert len((await site.ask("PUT", "/v1/txn", reads, token="some"))["Results"]) == 2
    answer = await site.ask("PUT", "/v1/txn", reads)
    assert (answer["Results"], answer["ResultsFilteredByACLs"]) == ([], False)


async def test_pages_are_checked_where_the_anonymous_token_may_do_something() -> None:
    browser = {b"host": b"elsewhere.example:8500", b"accept-language": b"en"}
    for rules, status in (('node_prefix "" { policy = "read" }', 403), ("", 200)):
        site = LocalApi()
        site.api.config = agent_config(acl={"enabled": True, "default_policy": "deny"})
        site.api.resolver = SomeTokens(anonymous=rules)
        request = Request(b"GET", b"/v1/catalog/nodes", browser, b"", 0, from_page=True)
        assert (await response_of(site.app.handle(request))).status == status


async def test_a_gateway_and_an_intention_name_no_service_that_the_token_may_not_read() -> None:
    site, _, _ = await guarded_site(some='service "gate" { policy = "read" }')
    for destination in ("hidden", "gate"):
        entry = {"Kind": "service-intentions", "Name": destination, "Sources": [{"Name": "gate", "Action": "allow"}]}
        await site.ask("PUT", "/v1/config", entry, token="managing")
    assert await site.ask("GET", "/v1/catalog/gateway-services/gate", token="some") == []
    assert [each["Name"] for each in await site.ask("GET", "/v1/config/service-intentions", token="some")] == ["gate"]
    rules = await site.ask("GET", "/v1/connect/intentions", token="some")
    assert {each["DestinationName"] for each in rules} == {"gate", "hidden"}, "as in Consul, it sees its own sources"
