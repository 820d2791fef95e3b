"""Connect at a client agent: decisions and roots follow the servers at once, outlast them, and are bounded."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from pyconsul.api.cache import agent_cache
from pyconsul.api.mesh import vital_reads
from pyconsul.api.mesh.authorize import AUTHORIZE, DECISIONS
from pyconsul.api.mesh.connect_ca import AGENT_ROOTS
from pyconsul.api.mesh.intention_match import decide, decisions
from pyconsul.errors import NoLeaderError
from pyconsul.net.rpc import RpcServer
from pyconsul.rpc.forwarding.tokens import RemoteResolver, TokenHandlers, TokenRules
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.system.retry import RetryPolicy
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.config import agent_config
from tests.kit.memory import MANAGEMENT, Reply
from tests.kit.virtual_time import poll
from tests.unit.rpc.forwarding.client_and_server import Pair, connected

WRITES_DB = 'service "db" { policy = "write" }'


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent_cache, "RETRY", RetryPolicy(0.01, 0.02))
    monkeypatch.setattr(agent_cache, "PATIENCE_SECONDS", 60.0)
    monkeypatch.setattr(vital_reads, "LEADER_SECONDS_MAX", 0.01)


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    """The default policy of the servers is to deny. The client agent knows nothing of ACLs."""
    async with connected(server={"acl": {"enabled": True, "default_policy": "deny"}}, acls=True) as made:
        await made.ask("/v1/connect/ca/roots")
        await intend(made, "web", "allow")
        yield made


async def intend(pair: Pair, source: str, action: str, destination: str = "db") -> None:
    await pair.put(f"/v1/connect/intentions/exact?source={source}&destination={destination}", {"Action": action})


async def authorize(
    pair: Pair, source: str = "web", target: str = "db", token: str = MANAGEMENT, how: str = ""
) -> Reply:
    authority = pair.backend.consensus.store.ca.current
    assert authority is not None
    uri = f"spiffe://{authority.trust_domain}/ns/default/dc/dc1/svc/{source}"
    return await pair.ask(AUTHORIZE + how, "POST", {"Target": target, "ClientCertURI": uri}, token)


async def is_allowed(pair: Pair, source: str = "web", **more: str) -> bool:
    return bool((await authorize(pair, source, **more)).json()["Authorized"])


async def until(ask: Callable[[], Awaitable[Any]], wanted: object) -> None:
    await poll(ask, lambda result: result == wanted)


async def new_token(pair: Pair, name: str, rules: str) -> str:
    await pair.put("/v1/acl/policy", {"Name": name, "Rules": rules})
    return str((await pair.put("/v1/acl/token", {"Policies": [{"Name": name}]}))["SecretID"])


def lose_quorum(pair: Pair, monkeypatch: pytest.MonkeyPatch, leader: str = "") -> None:
    """``leader``: the one that the server still believes in."""
    consensus = pair.backend.consensus

    async def read(mode: ReadMode) -> ReadMeta:
        if mode is ReadMode.STALE:
            return ReadMeta(False, 1, False)
        if leader:
            await asyncio.Event().wait()
        raise NoLeaderError

    monkeypatch.setattr(
        consensus, "read_now", lambda mode: ReadMeta(False, 1, False) if mode is ReadMode.STALE else None
    )
    monkeypatch.setattr(consensus, "read_then", lambda mode, done: done(NoLeaderError()))
    monkeypatch.setattr(consensus, "read", read)
    monkeypatch.setattr(consensus, "leader_address", lambda: leader)


async def test_cached_authorize_decisions_and_ca_roots_are_served_during_a_server_outage(pair: Pair) -> None:
    roots = (await pair.ask(AGENT_ROOTS)).json()
    assert (await authorize(pair)).headers["X-Cache"] == "MISS"
    pair.disconnect()
    assert (await pair.ask(AGENT_ROOTS, token="another")).json() == roots
    assert [await is_allowed(pair, source) for source in ("web", "never-seen")] == [True, False]
    foreign = {"Target": "db", "ClientCertURI": "spiffe://other.consul/ns/default/dc/dc1/svc/web"}
    assert "external trust domain" in (await pair.ask(AUTHORIZE, "POST", foreign)).json()["Reason"]
    assert (await pair.ask(AUTHORIZE, "POST", {"Target": "db"})).status == 400
    for unknown in ({"target": "never-asked"}, {"token": "another"}, {"how": "?consistent"}):
        assert (await authorize(pair, **unknown)).status == 500


async def test_cached_intentions_are_refreshed_in_the_background_even_after_hours_idle(pair: Pair) -> None:
    assert await is_allowed(pair)
    for action in ("deny", "allow", "deny"):
        pair.clock.now += 10 * agent_cache.IDLE_SECONDS
        await intend(pair, "web", action)
        waiting = b"index=%d&" % pair.backend.consensus.store.config_entries.index
        await until(lambda: asyncio.sleep(0, waiting in pair.calls[-1].target), True)  # noqa: B023
    pair.disconnect()
    assert not await is_allowed(pair)


def refuse_all_reads(pair: Pair) -> None:
    config = agent_config(limits={"request_limits": {"mode": "enforcing", "read_rate": 0}})
    pair.server.api.request_limits.configure(config.limits)


@pytest.mark.access_control
async def test_intention_cache_refreshes_bypass_rate_limits_but_client_reads_do_not(pair: Pair) -> None:
    refuse_all_reads(pair)
    pair.app.configure(agent_config(cache={"entry_fetch_rate": 0.001, "entry_fetch_max_burst": 1}))
    assert await is_allowed(pair)
    for action in ("deny", "allow", "deny"):
        await intend(pair, "web", action)
        await until(lambda: is_allowed(pair), action == "allow")
    assert (await authorize(pair)).headers["X-Cache"] == "HIT"
    for agent in (pair.client, pair.server):
        imitation = await agent.fetch("GET", f"{DECISIONS}?name=db&stale", b"", MANAGEMENT, headers={"Fills-Cache": ""})
        assert imitation.status == 429


@pytest.mark.access_control
async def test_a_deleted_token_loses_its_cached_results_even_while_reads_are_rate_limited(pair: Pair) -> None:
    token = await pair.server.create_token(WRITES_DB)

    async def status() -> int:
        pair.clock.now += pair.client.api.config.acl.token_ttl_seconds
        return (await pair.ask("/v1/catalog/services?cached", token=token["SecretID"])).status

    assert await status() == 200
    refuse_all_reads(pair)
    await pair.server.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    await until(status, 403)


async def test_cached_intentions_are_dropped_once_they_are_unused_beyond_the_idle_limit(pair: Pair) -> None:
    assert await is_allowed(pair)
    pair.clock.now += agent_cache.VITAL_IDLE_SECONDS + 1
    await intend(pair, "other", "deny")
    await until(lambda: asyncio.sleep(0, len(pair.app.cache)), 0)


async def test_a_ca_rotation_wakes_a_blocking_query_on_the_cached_roots(pair: Pair) -> None:
    before = await pair.ask(AGENT_ROOTS)
    blocked = asyncio.ensure_future(pair.ask(f"{AGENT_ROOTS}?index={before.headers['X-Consul-Index']}"))
    await pair.ask("/v1/connect/ca/configuration", "PUT", {"Provider": "consul", "Config": {"PrivateKeyBits": 384}})
    after = (await blocked).json()
    assert after["ActiveRootID"] != before.json()["ActiveRootID"]
    assert (await pair.ask(AGENT_ROOTS)).json() == after


async def test_bulk_intention_decisions_equal_individual_decisions(pair: Pair) -> None:
    api = pair.server.api
    for number, (source, destination) in enumerate(itertools.product(("api", "*"), ("*", "DB"))):
        await intend(pair, source, ("allow", "deny", "deny", "allow")[number], destination)
        for target, name in itertools.product(("db", "other", "*"), ("web", "Web", "api", "other")):
            found = decisions(api, target)
            assert found.get(name, found["*"]) == decide(api, name, target)


@pytest.mark.access_control
async def test_authorize_needs_service_write_on_the_target_but_not_intention_read(pair: Pair) -> None:
    reads = await new_token(pair, "reads", 'service "db" { policy = "read" }')
    blind = await new_token(pair, "blind", 'service "db" { policy = "write" intentions = "deny" }')
    assert (await authorize(pair, token=reads)).status == 403
    assert await is_allowed(pair, token=blind)
    assert (await pair.ask(f"{DECISIONS}?name=db", token=blind)).status == 403
    assert len(pair.app.cache) == 0


@pytest.mark.access_control
@pytest.mark.parametrize(("down_policy", "status"), [("extend-cache", 200), ("async-cache", 200), ("deny", 403)])
async def test_authorize_in_an_outage_follows_the_acl_down_policy(pair: Pair, down_policy: str, status: int) -> None:
    handlers = token_handlers(pair)

    async def ask(secret: str) -> TokenRules:
        if not len(pair.rpc.servers):
            raise NoLeaderError
        return await handlers._rules(secret)

    api = pair.app.api
    tokens = RemoteResolver(ask, pair.clock, 30.0, down_policy, default=False, metrics=Metrics())
    api.resolver = tokens
    token = await new_token(pair, "db", WRITES_DB)
    assert await is_allowed(pair, token=token) and await is_allowed(pair, target="api") is False
    pair.disconnect()
    pair.clock.now += 3600
    assert (await authorize(pair, token=token)).status == status
    assert (await authorize(pair, target="api", token=token)).status == 403
    assert (await authorize(pair, token="unknown")).status == 403


def token_handlers(pair: Pair) -> TokenHandlers:
    return TokenHandlers(RpcServer(), pair.backend.consensus, pair.server.api.resolver)


@pytest.mark.access_control
async def test_without_a_quorum_a_server_resolves_stored_tokens_and_gives_no_leader_for_unknown_tokens(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = await new_token(pair, "db", WRITES_DB)
    lose_quorum(pair, monkeypatch)
    assert (await token_handlers(pair)._rules(token)).rules
    with pytest.raises(NoLeaderError):
        await token_handlers(pair)._rules("unknown")


@pytest.mark.consensus
@pytest.mark.parametrize("at_server", [False, True])
@pytest.mark.parametrize("leader", ["", "10.0.0.1:8300"])
async def test_authorize_and_ca_roots_are_served_from_a_cold_cache_without_a_quorum(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, leader: str, at_server: bool
) -> None:
    lose_quorum(pair, monkeypatch, leader)
    if at_server:
        monkeypatch.setattr(pair.app, "handle", pair.server.app.handle)
    assert [await is_allowed(pair, source) for source in ("web", "api")] == [True, False]
    assert (await pair.ask(AGENT_ROOTS)).json()["Roots"]
    assert (await pair.ask(f"{AGENT_ROOTS}?consistent")).status == 500


@pytest.mark.parametrize("has_leader", [False, True])
async def test_cached_intentions_are_replaced_by_a_lower_index_result_only_if_the_server_has_a_leader(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, has_leader: bool
) -> None:
    """The blocking query moves to a server that has missed a change, or whose state was replaced."""
    await intend(pair, "api", "allow")
    assert await is_allowed(pair, "api")
    await until(lambda: asyncio.sleep(0, b"index=0" in pair.calls[-1].target), False)
    entries = pair.backend.consensus.store.config_entries
    monkeypatch.setattr(type(entries), "get", lambda *_: None)
    monkeypatch.setattr(type(entries), "index", 1)
    if not has_leader:
        lose_quorum(pair, monkeypatch)
    sent = len(pair.calls)
    pair.rpc.leave(f"127.0.0.1:{pair.port}", "it is sick")
    await until(lambda: asyncio.sleep(0, len(pair.calls) >= sent + 2), True)
    assert await is_allowed(pair, "api") is not has_leader


async def test_cached_decisions_have_their_own_limit_and_are_not_evicted_by_other_reads(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_cache, "ENTRIES_MAX", 4)
    monkeypatch.setattr(agent_cache, "VITAL_ENTRIES_MAX", 2)
    for number in range(5):
        await authorize(pair)
        await authorize(pair, target=f"service{number}")
    assert len(pair.app.cache) == 2
    for number in range(5):
        await pair.ask(f"/v1/catalog/services?cached&x={number}")
    assert len(pair.app.cache) == 4
    pair.disconnect()
    assert await is_allowed(pair)
