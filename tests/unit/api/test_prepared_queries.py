"""Prepared queries, where no recorded conversation shows them: who executes them, with which rights, from where."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from pyconsul.acl.authorizer import ALLOW_ALL
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.call import AccessRules, Call
from pyconsul.api.catalog.prepared_queries import client_address
from pyconsul.model.catalog import Health, Node, Service
from pyconsul.server.backend import LookupResult
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent
from tests.support.set_clock import SetClock
from tests.unit.api.guarded_agent import SomeTokens, guarded_agent

ADMIN = "managing"


class FailoverFor:
    """Another datacenter, whose one instance only the token with this secret may read."""

    def __init__(self, secret: str) -> None:
        self._secret = secret

    async def fail_over(self, query: Any, secret: str, *arguments: Any) -> LookupResult:
        instance = Health(Node("", "far", "10.1.0.1", "dc2"), Service("far", "db", "db"), [])
        return LookupResult([instance] if secret == self._secret else [], "dc2", tried=1)


async def registered(agent: MemoryAgent, token: str = "") -> None:
    """A service on three nodes."""
    for number in (1, 2, 3):
        node = {"Node": f"n{number}", "Address": f"10.0.0.{number}", "NodeMeta": {"consul-version": f"1.{number}"}}
        service = {"Service": "db", "Tags": ["Main"] if number == 1 else None}
        await agent.ask("PUT", "/v1/catalog/register", {**node, "Service": service}, token=token)


async def created(agent: MemoryAgent, name: str, token: str = "", **service: Any) -> str:
    body = {"Name": name, "Service": {"Service": "db", **service}}
    query_id: str = (await agent.ask("POST", "/v1/query", body, token=token))["ID"]
    return query_id


async def found(agent: MemoryAgent, target: str, token: str = "") -> list[str]:
    answer = await agent.ask("GET", f"/v1/query/{target}", token=token)
    return [each["Node"]["Node"] for each in answer["Nodes"]]


async def test_the_near_parameter_puts_the_named_node_first_even_without_coordinates() -> None:
    agent = MemoryAgent()
    await registered(agent)
    await created(agent, "ip", Near="_ip")
    proxied = {b"x-forwarded-for": b"10.0.0.2, 10.0.0.3"}
    assert client_address(Call(agent.api, agent.caller, AccessRules(), headers=proxied, peer="10.0.0.1")) == "10.0.0.2"
    untold = {b"x-forwarded-for": b"somebody"}
    assert client_address(Call(agent.api, agent.caller, AccessRules(), headers=untold, peer="10.0.0.1")) == "10.0.0.1"
    for number in (1, 2, 3):  # none of them has a coordinate
        assert (await found(agent, f"ip/execute?near=N{number}"))[0] == f"n{number}"
    assert len(await found(agent, "ip/execute?near=_agent")) == 3


async def test_a_query_selects_by_reserved_node_metadata_negated_tags_and_peer() -> None:
    agent = MemoryAgent()
    await registered(agent)
    await created(agent, "old", NodeMeta={"consul-version": "1.1"})
    assert await found(agent, "old/execute") == ["n1"]
    assert sorted(await found(agent, "old/execute?filter=Node.Node+%21%3D+n1")) == []
    await created(agent, "other", Tags=["!main"])
    assert sorted(await found(agent, "other/execute")) == ["n2", "n3"]
    await created(agent, "of a peer", Peer="elsewhere")
    assert await found(agent, "of%20a%20peer/execute") == []


async def test_a_prepared_query_with_a_slash_in_its_name_can_be_executed() -> None:
    agent = MemoryAgent()
    await registered(agent)
    await created(agent, "a/execute")
    assert len(await found(agent, "a/execute/execute")) == 3


@pytest.mark.access_control
async def test_prepared_query_runs_with_its_stored_token() -> None:
    """Whoever executes it sees what its token may see; the token itself is told to administrators only."""
    rules = 'service "db" { policy = "read" } node "n1" { policy = "read" }'
    agent, tokens, _ = await guarded_agent(some=rules, reading='query_prefix "" { policy = "read" }')
    await registered(agent, ADMIN)
    body = {"Name": "q", "Token": "some", "Service": {"Service": "db"}}
    query_id = (await agent.ask("POST", "/v1/query", body, token=ADMIN))["ID"]
    assert await found(agent, "q/execute") == ["n1"]
    for target in (f"/v1/query/{query_id}", "/v1/query", "/v1/query/q/explain"):
        for token, secret in (("reading", "<hidden>"), (ADMIN, "some")):
            shown: Any = await agent.ask("GET", target, token=token)
            queries = shown if isinstance(shown, list) else [shown["Query"]]
            assert [each["Token"] for each in queries if each["Name"] == "q"] == [secret]
    tokens.revoke("some")
    assert await agent.ask("GET", "/v1/query/q/execute", status=403) == "ACL not found"


@pytest.mark.access_control
async def test_acl_write_permits_reading_all_queries() -> None:
    agent, _, _ = await guarded_agent(some='acl = "write" query_prefix "" { policy = "deny" }')
    query_id = await created(agent, "q", ADMIN)
    for target in (query_id, "q/explain?connect=x"):
        await agent.ask("GET", f"/v1/query/{target}", token="some")


@pytest.mark.access_control
async def test_results_are_cached_per_set_of_permissions() -> None:
    agent, _, _ = await guarded_agent(all='service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }')
    await registered(agent, ADMIN)
    await created(agent, "q", ADMIN)
    for _ in range(2):
        assert len(await found(agent, "q/execute?cached", "all")) == 3
        assert await found(agent, "q/execute?cached") == []


@pytest.mark.access_control
async def test_a_cached_result_is_refused_once_the_querys_stored_token_is_revoked() -> None:
    agent, tokens, _ = await guarded_agent(
        all='service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
    )
    await registered(agent, ADMIN)
    await agent.ask("POST", "/v1/query", {"Name": "q", "Token": "all", "Service": {"Service": "db"}}, token=ADMIN)
    assert len(await found(agent, "q/execute?cached")) == 3
    tokens.revoke("all")
    await agent.ask("GET", "/v1/query/q/execute?cached", status=403)


async def test_with_acls_a_cached_failover_result_is_refetched_but_kept_during_an_outage() -> None:
    class Far:
        result = LookupResult(
            [Health(Node("", "far", "10.1.0.1", "dc2"), Service("far", "db", "db"), [])], "dc2", tried=1
        )

        async def fail_over(self, *arguments: Any) -> LookupResult:
            return self.result

    agent = MemoryAgent(agent_config(acl={"token_ttl": "0s"}))
    agent.api.server.remote_datacenters = far = Far()
    await created(agent, "q")
    assert await found(agent, "q/execute?cached") == ["far"]
    far.result = LookupResult([], "dc2", tried=1)
    assert await found(agent, "q/execute?cached") == ["far"], "without ACLs it stays for some seconds"
    agent.api.resolver = SomeTokens(anonymous="")
    far.result = Far.result
    assert await found(agent, "q/execute?cached") == ["far"]
    far.result = LookupResult([], "", tried=1)
    assert await found(agent, "q/execute?cached") == ["far"], "no datacenter has replied"
    far.result = LookupResult([], "dc2", tried=1)
    assert await found(agent, "q/execute?cached") == []


async def test_one_cached_read_in_five_seconds_waits_for_failover_datacenters_that_do_not_reply():
    agent = MemoryAgent(clock=(clock := SetClock()))
    agent.api.server.remote_datacenters = FailoverFor("")
    await created(agent, "q")
    assert await found(agent, "q/execute?cached") == ["far"]
    silent = AsyncMock(return_value=LookupResult([], "", tried=1))
    agent.api.server.remote_datacenters = SimpleNamespace(fail_over=silent)
    for _ in range(20):
        clock.now += 1
        assert await found(agent, "q/execute?cached") == ["far"]
    assert silent.call_count == 4
    await registered(agent)
    clock.now += 5
    assert len(await found(agent, "q/execute?cached")) == 3


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("second_token", "is_shared"),
    [
        ({"Policies": [{"Name": "p"}, {"Name": "far"}]}, True),
        ({"Policies": [{"Name": "p"}]}, False),
        ({"Policies": [{"Name": "p"}, {"Name": "far"}], "Local": True}, False),
    ],
)
async def test_a_cached_failover_result_is_shared_only_by_tokens_with_the_same_permissions_there(
    second_token: dict[str, Any], is_shared: bool
) -> None:
    agent = await MemoryAgent().with_acls()
    await created(agent, "q", agent.token)
    await agent.create_token('key "a" { policy = "read" }')
    await agent.ask("PUT", "/v1/acl/policy", {"Name": "far", "Rules": 'acl = "read"', "Datacenters": ["dc2"]})
    first = (await agent.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "far"}, {"Name": "p"}]}))["SecretID"]
    second = (await agent.ask("PUT", "/v1/acl/token", second_token))["SecretID"]
    agent.api.server.remote_datacenters = FailoverFor(first)
    assert await found(agent, "q/execute?cached", first) == ["far"]
    assert await found(agent, "q/execute?cached", second) == (["far"] if is_shared else [])


@pytest.mark.access_control
async def test_a_management_token_that_is_restricted_in_the_failover_datacenter_gets_no_result_of_another() -> None:
    agent = await MemoryAgent().with_acls()
    await created(agent, "q", agent.token)
    policy = {"Name": "far", "Rules": 'service "db" { policy = "deny" }', "Datacenters": ["dc2"]}
    await agent.ask("PUT", "/v1/acl/policy", policy)
    token = await agent.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "far"}, {"Name": "global-management"}]})
    agent.api.server.remote_datacenters = FailoverFor(agent.token)
    assert await found(agent, "q/execute?cached", agent.token) == ["far"]
    assert await found(agent, "q/execute?cached", token["SecretID"]) == []


@pytest.mark.access_control
async def test_tokens_that_are_not_stored_locally_share_no_failover_result_even_with_one_authorizer() -> None:
    agent = MemoryAgent()
    await created(agent, "q")
    agent.api.resolver = SimpleNamespace(prefetch=None, resolve=lambda secret: ResolvedToken(secret, ALLOW_ALL))
    agent.api.server.remote_datacenters = FailoverFor("first")
    assert await found(agent, "q/execute?cached", "first") == ["far"]
    assert await found(agent, "q/execute?cached", "second") == []


async def test_a_cached_result_expires_with_a_token_that_is_not_stored_locally() -> None:
    agent = MemoryAgent(agent_config(acl={"token_ttl": "0s"}))
    agent.api.resolver = SomeTokens()
    await created(agent, "q", ADMIN)
    assert await found(agent, "q/execute?cached", ADMIN) == []
    await registered(agent, ADMIN)
    assert len(await found(agent, "q/execute?cached", ADMIN)) == 3


async def test_renaming_a_query_needs_write_permission_on_its_old_name() -> None:
    agent, _, _ = await guarded_agent(mine='query_prefix "my-" { policy = "write" }')
    query_id = await created(agent, "theirs", ADMIN)
    body = {"Name": "my-own", "Service": {"Service": "db"}}
    refused = await agent.ask("PUT", f"/v1/query/{query_id}", body, status=403, token="mine")
    assert "lacks permission 'query:write' on \"theirs\"" in refused
    template = {"Template": {"Type": "name_prefix_match"}, "Service": {"Service": "db"}}
    assert 'on ""' in await agent.ask("POST", "/v1/query", template, status=403, token="mine")
    await agent.ask("POST", "/v1/query", body, token="mine")


async def test_a_template_with_more_than_256_interpolations_is_refused() -> None:
    agent = MemoryAgent()
    body = {"Name": "x", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.full}" * 257}}
    assert "more than 256" in await agent.ask("POST", "/v1/query", body, status=500)


async def test_a_rolled_back_session_invalidation_keeps_the_sessions_queries() -> None:
    agent = MemoryAgent()
    session = (await agent.ask("PUT", "/v1/session/create", {"Node": "local", "Checks": []}))["ID"]
    query = {"Session": session, "Service": {"Service": "db"}}
    query_id = (await agent.ask("POST", "/v1/query", query))["ID"]
    delete_node = {"Node": {"Verb": "delete", "Node": {"Node": "local"}}}
    failing = {"KV": {"Verb": "check-index", "Key": "a", "Index": 5}}
    await agent.ask("PUT", "/v1/txn", [delete_node, failing], status=409)
    assert (await agent.ask("GET", f"/v1/query/{query_id}"))[0]["Session"] == session
    await agent.ask("PUT", "/v1/txn", [delete_node])
    assert await agent.ask("GET", f"/v1/query/{query_id}", status=404) == "Query not found"


@pytest.mark.access_control
async def test_failover_sends_the_request_token_or_else_the_agents_default_token() -> None:
    secrets = []

    class Others:
        async def fail_over(self, query: Any, secret: str, limit: int = 0) -> None:
            secrets.append(secret)

    agent = MemoryAgent()
    agent.api.server.remote_datacenters = Others()
    await created(agent, "far")
    await agent.api.tokens.set("default", "of the agent")
    for token in ("", "own"):
        assert await found(agent, "far/execute", token) == []
    assert secrets == ["of the agent", "own"]
