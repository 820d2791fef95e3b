"""``limits.request_limits`` at one server, and between a follower and its leader."""

import asyncio
import sys
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pyconsul.api import request_limits
from pyconsul.codec.duration import SECOND
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import LeaderRateLimitError, RateLimitError
from pyconsul.rpc.wire.grpc_status import RESOURCE_EXHAUSTED, GrpcStatusError
from pyconsul.server.peer_rpc.rpc_methods import APPLY, RENEW_SESSION
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.state.fsm.commands import KVSet
from pyconsul.telemetry.names import RATE_LIMIT_EXCEEDED
from pyconsul.testing.config import agent_config
from tests.kit.cluster import HOLD_SECONDS, Cluster
from tests.kit.memory import MemoryAgent, index_of, reply_of
from tests.support.feed_subscribers import Agent, FeedServer

pytestmark = pytest.mark.virtual_time

ELSEWHERE, LATER = str(RateLimitError()), str(LeaderRateLimitError())


def limited(mode: str = "enforcing", **rates: float) -> RuntimeConfig:
    return agent_config(limits={"request_limits": {"mode": mode, **rates}})


def exceeded(agent: MemoryAgent) -> dict[tuple[str, ...], float]:
    """By limit and mode. The operations are compared with those of Consul in compat/real_consul."""
    counts = agent.api.metrics.counts.items()
    return {labels[::2]: count.total for (metric, labels), count in counts if metric is RATE_LIMIT_EXCEEDED}


async def served_reads(agent: MemoryAgent) -> int:
    """Of 40 at the same time."""
    return [(await agent.fetch("GET", "/v1/catalog/nodes")).status for _ in range(40)].count(200)


@pytest.mark.parametrize(
    ("rate", "burst", "after_two_seconds"),
    [(0, 0, 0), (0.5, 1, 1), (2.5, 20, 5), (-1, 40, 40), (sys.float_info.max, 40, 40)],
)
async def test_the_read_limit_allows_a_burst_and_refills_at_the_configured_rate(
    rate: float, burst: int, after_two_seconds: int
) -> None:
    agent = MemoryAgent(limited(read_rate=rate))
    assert await served_reads(agent) == burst
    await asyncio.sleep(2.1)
    assert await served_reads(agent) == after_two_seconds
    await asyncio.sleep(3600)
    assert await served_reads(agent) == burst
    await agent.ask("PUT", "/v1/kv/a")


@pytest.mark.parametrize(
    ("mode", "served", "is_reported"),
    [("", 40, False), ("disabled", 40, False), ("permissive", 40, True), ("enforcing", 10, True)],
)
async def test_permissive_mode_reports_excess_reads_and_enforcing_mode_also_refuses_them(
    reached_limits: Any, mode: str, served: int, is_reported: bool
) -> None:
    agent = MemoryAgent(limited(mode, read_rate=1))
    assert await served_reads(agent) == served
    assert exceeded(agent) == ({("global/read", mode): 30} if is_reported else {})
    assert [each["limit"] for each in reached_limits()] == ["limits.request_limits.read_rate"] * is_reported


async def test_a_reload_refills_only_a_bucket_whose_rate_has_changed() -> None:
    agent = MemoryAgent()
    for mode, rate, served in (("enforcing", 1, 10), ("enforcing", 1, 0), ("enforcing", 2, 20), ("disabled", 2, 40)):
        agent.app.configure(limited(mode, read_rate=rate))
        assert await served_reads(agent) == served


async def test_a_rate_limited_write_gets_503_at_the_leader_and_429_at_a_follower() -> None:
    agent = MemoryAgent(limited(write_rate=0))
    assert await agent.ask("PUT", "/v1/kv/a", status=503) == LATER
    assert (await agent.forward("PUT", "/v1/kv/a")).body.decode() == f"rpc error making call: {LATER}"
    assert (await agent.call("KVS.Apply", Op="set", DirEnt={"Key": "a"})).error == LATER
    assert (await agent.call("Internal.EventFire", Name="a")).error == LATER
    await agent.ask("GET", "/v1/kv/a", status=404)
    agent.backend.consensus.is_leader = False
    assert await agent.ask("PUT", "/v1/kv/a", status=429) == ELSEWHERE


async def test_a_read_only_transaction_counts_as_one_read_against_the_rate_limit() -> None:
    agent = MemoryAgent(limited("permissive", read_rate=0, write_rate=0))
    for verb in ("set", "get"):
        await agent.ask("PUT", "/v1/txn", [{"KV": {"Verb": each, "Key": "a"}} for each in (verb, "get")])
    assert exceeded(agent) == {("global/write", "permissive"): 1, ("global/read", "permissive"): 1}


async def test_a_blocking_query_counts_against_the_rate_limit_only_when_it_begins() -> None:
    agent = MemoryAgent(limited(read_rate=1))
    blocked = agent.begin("GET", f"/v1/kv/a?raw&index={index_of(await agent.fetch('GET', '/v1/kv/a'))}")
    assert await served_reads(agent) == 8
    await agent.ask("PUT", "/v1/kv/a", b"new")
    assert (await reply_of(blocked)).body == b"new"


async def test_requests_above_the_limit_are_not_forwarded_to_another_datacenter() -> None:
    router = Mock(datacenter="dc1")
    agent = MemoryAgent(limited(read_rate=0), wan_router=router)
    await agent.ask("GET", "/v1/kv/a?dc=dc2", status=429)
    reply = agent.call("KVS.Get", Key="a", Datacenter="dc2")
    assert not router.mock_calls and (await reply).error == ELSEWHERE


@pytest.mark.access_control
async def test_token_resolution_above_the_limit_is_forwarded_to_the_primary_datacenter() -> None:
    router = Mock(datacenter="dc1")
    agent = MemoryAgent(limited(read_rate=0), wan_router=router)
    reply = agent.call("ACL.TokenRead", TokenID="a", TokenIDType="secret", AllowStale=True, Datacenter="dc2")
    on_reply = router.begin.call_args.args[3]
    on_reply({"Token": None})
    assert not (await reply).error


@pytest.mark.access_control
async def test_connect_authorize_on_a_server_is_exempt_from_rate_limits() -> None:
    agent = MemoryAgent(limited(read_rate=0, write_rate=0))
    domain = (await agent.ask("GET", "/v1/agent/connect/ca/roots"))["TrustDomain"]
    connection = {"Target": "db", "ClientCertURI": f"spiffe://{domain}/ns/default/dc/dc1/svc/web"}
    assert (await agent.ask("POST", "/v1/agent/connect/authorize", connection))["Authorized"]
    assert (await agent.call("ConnectCA.Roots")).error == ELSEWHERE


@pytest.mark.access_control
async def test_token_resolution_is_exempt_from_the_read_limit_but_other_token_reads_are_not() -> None:
    agent = await MemoryAgent(limited(read_rate=0)).with_acls()
    token = await agent.create_token("")
    own = {"Token": token["SecretID"], "TokenID": token["SecretID"], "TokenIDType": "secret", "ACL": token["SecretID"]}
    for method in ("ACL.TokenRead", "ACL.PolicyResolve", "ACL.RoleResolve", "ACL.GetPolicy"):
        assert not (await agent.call(method, AllowStale=True, **own)).error
    for other in ({"AllowStale": False}, {"MinQueryIndex": 1}, {"TokenIDType": "accessor"}):
        assert (await agent.call("ACL.TokenRead", **{"AllowStale": True, **own, **other})).error == ELSEWHERE
    assert (await agent.forward("GET", "/v1/acl/token/self?stale")).status == 429


@pytest.mark.access_control
async def test_intention_cache_refreshes_may_exceed_the_limit_by_a_renewable_quota_per_token(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(request_limits, "RESERVE_READS", 3)
    agent = await MemoryAgent(limited(read_rate=0)).with_acls()
    other = (await agent.create_token('service "db" { policy = "write" }'))["SecretID"]

    async def admitted(**fields: Any) -> int:
        refresh = {"Match": {"Type": "destination", "Entries": [{"Name": "db"}]}, "MaxQueryTime": 600 * SECOND}
        return sum([(await agent.call("Intention.Match", **refresh | fields)).error != ELSEWHERE for _ in range(5)])

    await agent.ask("GET", "/v1/connect/intentions/match?by=destination&name=db&wait=10m", status=429)
    assert await admitted(MaxQueryTime=0) == 0
    assert [await admitted(Token=each) for each in (other, other, "guess", "another guess")] == [3, 0, 3, 0]
    assert await admitted() == 3
    await agent.ask("PUT", "/v1/config", {"Kind": "service-defaults", "Name": "unrelated"})
    assert await admitted() == 3
    await asyncio.sleep(request_limits.RESERVE_SECONDS)
    assert await admitted() == 3


async def test_a_subscription_above_the_limit_gets_resource_exhausted() -> None:
    server = FeedServer()
    server.endpoints.api.request_limits.configure(limited(read_rate=0).limits)
    with pytest.raises(GrpcStatusError, match=ELSEWHERE) as raised:
        Agent("web").subscribe(server)
    assert raised.value.code == RESOURCE_EXHAUSTED


async def test_a_follower_retries_with_backoff_when_the_leader_is_rate_limited(tmp_path: Path) -> None:
    attempts = []

    def refuse(handler: Any, connection: Any, argument: Any, reply: Any) -> None:
        attempts.append(argument)
        send_reply(reply, LeaderRateLimitError())

    async with Cluster(tmp_path) as cluster:
        leader = await cluster.start_voters()
        follower = next(each for each in cluster.running if each is not leader).consensus
        for method in (APPLY, RENEW_SESSION):
            leader.connections.rpc.wrap(method, refuse)
        requests = follower.write(KVSet(b"a", b"1")), follower.renew_session("id")
        errors = await asyncio.gather(*requests, return_exceptions=True)
    assert [type(each) for each in errors] == [LeaderRateLimitError] * 2
    assert all(5 < attempts.count(each) < HOLD_SECONDS for each in attempts)
