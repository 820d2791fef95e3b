"""One ``Api`` serves the agent's own clients and other agents: what they share, and what they must not."""

import asyncio

import pytest

from pyconsul.errors import NoLeaderError
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.testing.config import agent_config
from tests.kit.memory import MANAGEMENT, MemoryAgent, index_of, reply_of

pytestmark = pytest.mark.access_control


async def test_local_and_forwarded_blocking_queries_share_one_result():
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/kv/a", b"old")
    target = f"/v1/kv/a?raw&index={index_of(await agent.fetch('GET', '/v1/kv/a'))}"
    blocked = [reply_of(agent.begin("GET", target)), agent.forward("GET", target)]
    await agent.ask("PUT", "/v1/kv/a", b"new")
    assert [reply.body for reply in await asyncio.gather(*blocked)] == [b"new", b"new"]
    assert agent.api.evaluated.total == 1


async def test_the_default_token_of_a_server_does_not_apply_to_other_agents():
    agent = await MemoryAgent().with_acls()
    await agent.api.tokens.set("default", MANAGEMENT)
    agent.token = ""
    assert await agent.ask("PUT", "/v1/kv/a", b"secret")
    for method, target in (("GET", "/v1/kv/a"), ("PUT", "/v1/kv/a"), ("GET", "/v1/acl/tokens")):
        assert (await agent.forward(method, target)).status == 403
    assert b"c2VjcmV0" not in (await agent.forward("GET", "/v1/kv/?recurse")).body
    assert MANAGEMENT.encode() not in (await agent.forward("GET", "/v1/acl/token/self")).body
    assert "Permission denied" in (await agent.call("KVS.Get", Key="a")).error
    assert "Permission denied" in (await agent.call("Internal.EventFire", Name="deploy")).error


async def test_the_recovery_token_of_a_server_is_unknown_to_other_agents():
    agent = await MemoryAgent().with_acls()
    await agent.api.tokens.set("agent_recovery", "recovery")
    agent.token = "recovery"
    assert await agent.ask("GET", "/v1/catalog/nodes")
    assert b"ACL not found" in (await agent.forward("GET", "/v1/catalog/nodes")).body
    assert "ACL not found" in (await agent.call("Catalog.ListNodes")).error


@pytest.mark.parametrize("path", ["/v1/agent/self", "/v1/%61gent/self", "/v1/kv/../agent/self", "/v1/event/list", "/"])
async def test_a_forwarded_request_for_an_endpoint_about_the_server_itself_gives_404(path):
    assert (await MemoryAgent().forward("GET", path)).status == 404


async def test_the_http_restrictions_of_a_server_do_not_apply_to_other_agents():
    agent = MemoryAgent(agent_config(http_config={"block_endpoints": ["/v1/kv"]}))
    assert (await agent.fetch("PUT", "/v1/kv/a")).status == 403
    assert (await agent.forward("PUT", "/v1/kv/a")).status == 200


@pytest.mark.parametrize(
    ("method", "target", "body"),
    [
        ("PUT", "/v1/kv/a?acquire=none", None),
        ("PUT", "/v1/session/create", {"Node": "unknown"}),
        ("PUT", "/v1/catalog/deregister", {}),
        ("GET", "/v1/query/none/execute", None),
        ("GET", "/v1/kv/a?dc=nowhere", None),
    ],
)
async def test_errors_of_the_leader_have_consuls_rpc_prefix_at_a_client_agent(method, target, body):
    agent = MemoryAgent()
    local, forwarded = await agent.fetch(method, target, body), await agent.forward(method, target, body)
    assert forwarded.body == b"rpc error making call: " + local.body


async def test_a_server_that_does_not_know_the_primary_dc_waits_for_a_raft_read_before_fetching_a_token(monkeypatch):
    """Only its state tells whether the primary datacenter owns the tokens."""
    agent, steps = await MemoryAgent().with_acls(), []
    monkeypatch.setattr(type(agent.api), "is_primary_unknown", True)
    monkeypatch.setattr(agent.api.consensus, "read_then", lambda mode, done: steps.append(done))
    agent.api.resolver.prefetch = lambda secret: lambda done: done(f"fetched {secret}")
    results, error = [], NoLeaderError()
    for _ in range(2):
        agent.caller.prepare_token_resolution("t", ReadMode.DEFAULT)(results.append)
    assert results == []
    steps[0](ReadMeta(True, 0, False))
    steps[1](error)
    assert results == ["fetched t", error]
