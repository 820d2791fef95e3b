"""Requests are counted as in Consul, whichever protocol carries them."""

from pyconsul.telemetry import names
from tests.kit.memory import MemoryAgent, index_of, reply_of
from tests.unit.rpc.forwarding.client_and_server import connected


async def test_calls_of_consuls_agents_count_as_requests_reads_and_errors() -> None:
    agent = MemoryAgent()
    await agent.call("KVS.Apply", Op="set", DirEnt={"Key": "a"})
    await agent.call("KVS.Get", Key="a")
    await agent.call("No.Such")
    counters = (names.RPC_REQUEST, names.RPC_QUERY, names.RPC_REQUEST_ERROR)
    assert [agent.api.metrics.count(each).total for each in counters] == [3, 1, 1]


async def test_a_blocking_query_is_counted_until_it_is_answered_or_cancelled() -> None:
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/kv/a", 1)
    target = f"/v1/kv/a?index={index_of(await agent.fetch('GET', '/v1/kv/a'))}"
    cancelled, answered = agent.begin("GET", target), agent.begin("GET", target)
    assert agent.api.blocked == 2
    cancelled.cancel()
    assert agent.api.blocked == 1
    await agent.ask("PUT", "/v1/kv/a", 2)
    await reply_of(answered)
    answered.cancel()
    assert agent.api.blocked == 0


async def test_a_client_agent_counts_a_denied_request_as_failed_but_not_a_missing_key() -> None:
    async with connected(acls=True) as pair:
        assert (await pair.ask("/v1/kv/a")).status == 404
        assert (await pair.ask("/v1/kv/a", token="unknown")).status == 403
        assert pair.rpc.metrics.count(names.CLIENT_RPC_FAILED, "a").total == 1
