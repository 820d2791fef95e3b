"""The cache of a client agent: it follows changes, outlasts outages, ends with permissions, and is bounded."""

import asyncio
import gc
import random
import tracemalloc
from collections.abc import AsyncIterator, Callable
from functools import partial

import msgpack
import pytest

from pyconsul.agent import cached_lookups
from pyconsul.agent.cached_lookups import cached_lookup
from pyconsul.api.cache import agent_cache
from pyconsul.api.cache.cached import ResponseCache
from pyconsul.api.catalog.health_stream import read_stream
from pyconsul.dns import wire
from pyconsul.dns.backend import Answerer, CachingDnsBackend, DnsRequest, LocalDnsBackend
from pyconsul.dns.names import SERVICE, ParsedName
from pyconsul.dns.settings import DnsSettings
from pyconsul.errors import NoLeaderError, PyconsulError
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Deferred
from pyconsul.server.backend import ReadMeta, ReadMode, result_of
from pyconsul.system.retry import RetryPolicy
from tests.kit.memory import MANAGEMENT, Reply, in_progress
from tests.kit.virtual_time import poll, until
from tests.support.seeds import seeded_random
from tests.support.settable_health import SettableHealth
from tests.unit.rpc.forwarding.client_and_server import Pair, connected

HEALTH = "/v1/health/service/web?cached"
REFRESHED = [HEALTH, f"{HEALTH}&filter=Service.Port==0", "/v1/catalog/service/web?cached"]
QUERY = "/v1/query/q/execute?cached"


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent_cache, "RETRY", RetryPolicy(0.01, 0.02))
    monkeypatch.setattr(agent_cache, "PATIENCE_SECONDS", 60.0)


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    async with connected() as made:
        await made.register("n1")
        assert (await made.ask("/v1/query", "POST", {"Name": "q", "Service": {"Service": "web"}})).status == 200
        yield made


async def eventually(pair: Pair, target: str, holds: Callable[[Reply], object], **more: str) -> Reply:
    return await poll(lambda: pair.ask(target, **more), holds)


def has(node: str) -> Callable[[Reply], bool]:
    return lambda got: f'"{node}"'.encode() in got.body


@pytest.mark.parametrize("target", REFRESHED)
async def test_a_cache_entry_is_refreshed_on_changes_and_still_served_during_a_server_outage(
    pair: Pair, target: str
) -> None:
    first = await pair.ask(target)
    assert (first.headers["X-Cache"], "Age" in first.headers) == ("MISS", False)
    assert (first.headers["X-Consul-Query-Backend"] == "streaming") == (target == HEALTH)
    await pair.register("n2")
    hit = await eventually(pair, target, has("n2"))
    assert (hit.headers["X-Cache"], hit.headers["Age"]) == ("HIT", "0")
    assert hit.body == (await pair.ask(target.replace("cached", "x"))).body

    pair.disconnect()
    assert (await pair.ask("/v1/catalog/nodes")).status == 500

    def is_aged(got: Reply) -> bool:
        pair.clock.now += 30
        return int(got.headers["Age"]) >= 30

    assert (await eventually(pair, target, is_aged, cache_control="max-age=1")).body == hit.body
    pair.connect()
    await pair.register("n3")
    assert (await eventually(pair, target, has("n3"))).headers["Age"] == "0"


async def test_a_cache_entry_resubscribes_without_backoff_when_its_stream_is_lost(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_cache, "RETRY", RetryPolicy(1000.0))
    await pair.ask(HEALTH)
    pair.disconnect()
    pair.connect()
    await pair.register("n2")
    assert (await eventually(pair, HEALTH, has("n2"))).headers["Age"] == "0"


async def test_a_cache_entry_resubscribes_when_the_agent_abandons_its_server(pair: Pair) -> None:
    await pair.ask(HEALTH)
    (address,), before = pair.rpc.addresses_in_use(), len(pair.calls)
    pair.rpc.leave(address, "it is sick")
    await until(lambda: len(pair.calls) > before, "the next subscription")


async def test_the_age_header_counts_from_when_an_unhealthy_server_ended_the_stream(
    pair: Pair, monkeypatch, caplog
) -> None:
    health = pair.backend.consensus.health = SettableHealth()
    await pair.ask(HEALTH)
    held = []
    monkeypatch.setattr(pair.service, "_serve", lambda *call: held.append(call))
    pair.clock.now += 100
    health.refuse(*ReadMode)
    await until(lambda: held, "the next subscription")
    pair.clock.now += 5
    got = await pair.ask(HEALTH)
    assert (got.status, got.headers["Age"], caplog.messages) == (200, "5", [])


@pytest.mark.parametrize("at_server", [False, True], ids=["client agent", "server"])
@pytest.mark.parametrize("target", [*REFRESHED, QUERY, "/v1/catalog/connect/web?cached"])
async def test_a_cache_miss_is_served_even_without_a_leader(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, target: str, at_server: bool
) -> None:
    def read_now(mode: ReadMode) -> ReadMeta | None:
        return ReadMeta(False, 0, False) if mode is ReadMode.STALE else None

    monkeypatch.setattr(pair.backend.consensus, "read_now", read_now)
    monkeypatch.setattr(pair.backend.consensus, "read_then", lambda mode, done: done(NoLeaderError()))
    monkeypatch.setattr(pair.backend.consensus, "leader_address", str)
    if at_server:
        pair.server.app.configure(pair.app.api.config)
        monkeypatch.setattr(pair.app, "handle", pair.server.app.handle)
    assert (await pair.ask(target.replace("cached", "x"))).status == 500
    first, second = await pair.ask(target), await pair.ask(f"{target}&stale")
    assert (first.status, first.headers["X-Cache"], second.headers["X-Cache"]) == (200, "MISS", "HIT")
    assert [got.headers["X-Consul-Effective-Consistency"] for got in (first, second)] == ["leader", "stale"]


@pytest.mark.parametrize("target", [*REFRESHED, QUERY])
@pytest.mark.parametrize(("given", "mode"), [("", ReadMode.DEFAULT), ("&stale", ReadMode.STALE)])
async def test_a_cache_miss_reads_in_the_requested_consistency_mode_while_there_is_a_leader(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, target: str, given: str, mode: ReadMode
) -> None:
    modes: list[ReadMode] = []

    def read_now(asked: ReadMode) -> ReadMeta:
        modes.append(asked)
        return ReadMeta(True, 0, False)

    monkeypatch.setattr(pair.backend.consensus, "read_now", read_now)
    assert (await pair.ask(target + given)).status == 200
    assert modes[0] is mode


async def test_in_an_outage_a_prepared_query_falls_back_to_another_clients_cached_result(pair: Pair) -> None:
    await pair.ask(QUERY, x_forwarded_for="10.0.0.1")
    await pair.register("n2")
    assert len((await pair.ask(QUERY, x_forwarded_for="10.0.0.2")).json()["Nodes"]) == 2
    pair.disconnect()
    pair.clock.now += 10
    got = await pair.ask(QUERY, x_forwarded_for="10.0.0.3")
    assert (len(got.json()["Nodes"]), got.headers["Age"]) == (2, "10")
    assert (await pair.ask(QUERY, x_forwarded_for="10.0.0.4", cache_control="max-age=5")).status == 500
    assert (await pair.ask(QUERY, x_forwarded_for="10.0.0.5", token="other")).status == 500
    pair.connect()
    assert (await pair.ask(QUERY, x_forwarded_for="10.0.0.3")).headers["X-Cache"] == "MISS"


@pytest.mark.parametrize("at_server", [False, True])
@pytest.mark.parametrize("control", ["", "stale-if-error=600"])
async def test_a_cached_prepared_query_without_max_age_follows_the_catalog_within_seconds(pair, at_server, control):
    async def nodes():
        asked = pair.server.fetch("GET", QUERY, headers={"Cache-Control": control}) if at_server else None
        return len((await (asked or pair.ask(QUERY, cache_control=control))).json()["Nodes"])

    pair.server.api.response_cache = ResponseCache(pair.clock)
    pair.server.api.clock = pair.clock
    assert await nodes() == 1
    await pair.register("n2")
    pair.clock.now += 4
    assert await nodes() == 1
    pair.clock.now += 2
    assert await nodes() == 2


async def test_only_the_first_cached_read_waits_for_a_fetch_that_hangs(pair, monkeypatch):
    await pair.ask(QUERY)
    pair.clock.now += 10
    hanging, send = Deferred(), pair.app.cache._send
    monkeypatch.setattr(pair.app.cache, "_send", lambda *_: hanging)
    with monkeypatch.context() as briefly:
        briefly.setattr(agent_cache, "PATIENCE_SECONDS", 0.001)
        assert (await pair.ask(QUERY)).headers["Age"] == "10"
    async with asyncio.timeout(30):
        assert (await pair.ask(QUERY)).headers["Age"] == "10"
    await pair.register("n2")
    hanging.follow(send(Request(b"GET", b"/v1/query/q/execute", {}), False))
    await eventually(pair, QUERY, has("n2"))


async def test_a_cached_dns_lookup_times_out_if_the_remote_datacenter_does_not_reply(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cached_lookups, "SEARCH_SECONDS", 0.001)
    pair.server.api.server.forward_dc = lambda call, datacenter: Deferred()
    request = DnsRequest("web.service.dc2.consul", wire.A, "consul", DnsSettings(use_cache=True))
    with pytest.raises(PyconsulError, match="dc2"):
        async with asyncio.timeout(60):
            await cached_lookup(pair.app.cache, "dc1", "", ParsedName(SERVICE, "web", datacenter="dc2"), request)


@pytest.mark.parametrize("seed", range(3))
async def test_streaming_cache_results_equal_uncached_reads_after_random_changes(pair: Pair, seed: int) -> None:
    chance = random.Random(seed)
    targets = [HEALTH, f"{HEALTH}&passing", f"{HEALTH}&tag=A", f"{HEALTH}&tag=a&tag=b&passing=1"]
    for _ in range(25):
        node = chance.choice(["n1", "N2", "n3", "a"])
        if chance.random() < 0.25:
            await pair.put("/v1/catalog/deregister", {"Node": node})
        else:
            status, tags = chance.choice(["passing", "warning"]), chance.sample(["a", "B"], chance.randrange(3))
            await pair.register(node, status=status, Tags=tags, Port=chance.randrange(2))
        for target in targets:
            plain = await pair.ask(target.replace("cached", "x"))
            await eventually(pair, target, lambda got: got.body == plain.body)  # noqa: B023
    assert len(pair.server.publisher) == 3
    assert sum(b"Subscribe" in call.headers for call in pair.calls) == 3


@pytest.mark.parametrize("target", REFRESHED)
async def test_cached_blocking_queries_share_one_server_request_and_all_return_on_a_change(
    pair: Pair, target: str
) -> None:
    index = (await pair.ask(target)).headers["X-Consul-Index"]
    assert (await pair.ask(f"{target}&index={index}&wait=1ms")).headers["X-Consul-Index"] == index
    waiting = [asyncio.create_task(pair.ask(f"{target}&index={index}")) for _ in range(20)]
    [entry] = pair.app.cache._entries.values()
    await until(lambda: len(entry.watchers) == 20 and in_progress(pair.service) == 1, "they share one request")
    await pair.register("n2")
    assert all(map(has("n2"), await asyncio.gather(*waiting)))
    assert not entry.watchers


@pytest.mark.parametrize("target", [QUERY, "/v1/catalog/datacenters?cached"])
async def test_entries_without_background_refresh_obey_cache_control(pair: Pair, target: str) -> None:
    async def outcome(control: str) -> tuple[int, str | None, str | None]:
        got = await pair.ask(target, cache_control=control)
        return got.status, got.headers.get("X-Cache"), got.headers.get("Age")

    assert await outcome("") == (200, "MISS", None)
    pair.clock.now += 10
    assert await outcome("max-age=11") == (200, "HIT", "10")
    assert await outcome("max-age=9") == await outcome("must-revalidate") == (200, "MISS", None)
    pair.disconnect()
    pair.clock.now += 10
    assert await outcome("") == await outcome("max-age=5, stale-if-error=60") == (200, "HIT", "10")
    assert await outcome("max-age=5") == await outcome("max-age=5, stale-if-error=9") == (500, None, None)
    pair.clock.now += 3 * 24 * 3600
    assert await outcome("") == (500, None, None)


@pytest.mark.parametrize(
    ("target", "status"),
    [
        (f"{HEALTH}&consistent", 400), (f"{HEALTH}&passing=x", 400), (f"{HEALTH}&index=x", 400),
        (f"{HEALTH}&ns=x", 400), (f"{HEALTH}&filter=(", 500), (f"{HEALTH}&dc=nowhere", 500),
        ("/v1/query/none/execute?cached", 404), ("/v1/health/service/?cached", 400),
    ],
)  # fmt: skip
async def test_errors_are_not_cached(pair: Pair, target: str, status: int) -> None:
    assert (await pair.ask(target)).status == status
    assert not len(pair.app.cache)


@pytest.mark.access_control
@pytest.mark.parametrize("target", [*REFRESHED, QUERY])
async def test_cache_entries_are_per_token_and_stop_serving_data_once_its_permissions_are_revoked(target: str) -> None:
    async with connected({"acl": {"enabled": True}}, acls=True) as pair:
        for node in ("n1", "hidden"):
            await pair.register(node)
        await pair.ask("/v1/query", "POST", {"Name": "q", "Service": {"Service": "web"}})
        rules = 'service "web" { policy = "read" } node "n1" { policy = "read" }'
        policy = await pair.put("/v1/acl/policy", {"Name": "p", "Rules": rules})
        token = await pair.put("/v1/acl/token", {"Policies": [{"Name": "p"}]})
        secret = token["SecretID"]
        assert has("hidden")(await pair.ask(target))
        limited = await pair.ask(target, token=secret)
        assert (has("n1")(limited), has("hidden")(limited), limited.headers["X-Cache"]) == (True, False, "MISS")
        assert limited.headers["X-Consul-Results-Filtered-By-Acls"] == "true"
        assert not has("n1")(await pair.ask(target, token=""))
        assert (await pair.ask(target, token="unknown")).status == 403

        def later(holds: Callable[[Reply], bool], got: Reply) -> bool:
            pair.clock.now += 0 if target == HEALTH else 31  # the token TTL, which a stream does not need
            return holds(got)

        await pair.ask(f"/v1/acl/policy/{policy['ID']}", "DELETE")
        await eventually(pair, target, partial(later, lambda got: not has("n1")(got)), token=secret)
        await pair.ask(f"/v1/acl/token/{token['AccessorID']}", "DELETE")
        await eventually(pair, target, partial(later, lambda got: got.status == 403), token=secret)
        pair.disconnect()
        assert (await pair.ask(target, token=secret)).status == 500
        assert (await pair.ask(target)).status == 200


@pytest.mark.gate
@pytest.mark.parametrize("target", [HEALTH, "/v1/catalog/services?cached", "/v1/health/ingress/web?cached"])
async def test_cached_requests_leave_no_reference_cycles(pair: Pair, target: str) -> None:
    for _ in range(3):  # the garbage of earlier tests may need several passes, because of its finalizers
        gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        await pair.ask(f"{target}&index=999&wait=1ms")
        [entry] = pair.app.cache._entries.values()
        await until(lambda: in_progress(pair.service) == 1, "it is refreshed")
        pair.disconnect()
        await until(lambda: entry.error and not in_progress(pair.service), "both ends have noticed")
        await pair.app.cache.stop()
        gc.collect()
        left = {type(each).__name__ for each in gc.garbage}
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    assert not left & {"BlockedRequest", "StreamQuery", "_InFlight", "ResponseBody"}


@pytest.mark.parametrize("size", [1, 5, 1000])
async def test_read_stream_holds_less_than_30_kb_when_it_yields_a_result(size: int) -> None:
    data = b"".join(map(msgpack.packb, [["n2", "a", b"2"], ["n1", "a", b"1"], 70_000]))

    async def pieces() -> AsyncIterator[bytes]:
        for at in range(0, len(data), size):
            yield data[at : at + size]

    tracemalloc.start()
    try:
        found = [(each, tracemalloc.get_traced_memory()[0] < 30_000) async for each in read_stream(pieces())]
    finally:
        tracemalloc.stop()
    assert found == [((70_000, b"[1,2]"), True)]


@pytest.mark.parametrize(("limit", "value"), [("ENTRIES_MAX", 4), ("EMPTY_ENTRIES_MAX", 3)])
async def test_lookups_of_unknown_services_do_not_evict_nonempty_entries(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    monkeypatch.setattr(agent_cache, limit, value)
    await pair.ask(HEALTH)
    for number in range(20):
        assert (await pair.ask(f"/v1/health/service/none{number}?cached")).json() == []
    assert len(pair.app.cache) == 4
    await until(lambda: in_progress(pair.service) == len(pair.server.publisher) == 4, "evicted streams end")
    assert (await pair.ask(HEALTH)).headers["X-Cache"] == "HIT"


@pytest.mark.parametrize("target", REFRESHED)
async def test_an_oversized_result_is_served_but_not_cached(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, target: str
) -> None:
    monkeypatch.setattr(agent_cache, "BYTES_MAX", 100_000)
    await pair.ask("/v1/catalog/service/db?cached")
    await pair.register("n2", Tags=["x" * 70_000])
    got = await pair.ask(target)
    assert (len(got.json()), len(pair.app.cache)) == (2, 1)
    waiting = asyncio.create_task(pair.ask(f"{target}&index={got.headers['X-Consul-Index']}"))
    await pair.register("n3")
    assert len((await waiting).json()) == 3
    await until(lambda: in_progress(pair.service) == 1, "only the small entry is refreshed")


async def test_an_idle_entry_stops_refreshing_but_is_still_served_in_an_outage() -> None:
    async with connected(server={"max_query_time": "20ms"}) as pair:
        await pair.register("n1")

        async def idle() -> None:
            [entry] = pair.app.cache._entries.values()
            pair.clock.now += agent_cache.IDLE_SECONDS + 1
            await until(lambda: entry.task is None and not in_progress(pair.service), "the refresh ends")

        await pair.ask(HEALTH)
        await idle()
        await pair.register("n2")
        assert len((await pair.ask(HEALTH)).json()) == 2
        await idle()
        pair.disconnect()
        pair.clock.now += 7
        got = await pair.ask(HEALTH)
        assert (len(got.json()), got.headers["Age"]) == (2, "7")


async def test_the_fetch_rate_of_an_entry_is_limited() -> None:
    async with connected({"cache": {"entry_fetch_rate": 0.0001, "entry_fetch_max_burst": 2}}) as pair:
        target = "/v1/catalog/service/web?cached"
        await pair.ask(target)
        await pair.register("n1")
        await eventually(pair, target, has("n1"))
        for node in ("n2", "n3"):
            await pair.register(node)
        assert sum(call.method == b"GET" for call in pair.calls) == 2


async def test_dns_has_the_same_answers_from_the_cache_also_during_an_outage(pair: Pair) -> None:
    await pair.register("n2", status="warning", Tags=["v1"], Address="10.0.0.2", Port=80, Weights={"Passing": 3})
    await pair.register("n3", "alias", Address="n1.node.consul")
    servers = LocalDnsBackend(pair.backend.consensus, "dc1", pair.clock, seeded_random(1))
    lookup = partial(cached_lookup, pair.app.cache, "dc1", MANAGEMENT)
    client = CachingDnsBackend(servers, lookup, Answerer("dc1", pair.clock, seeded_random(1)))
    names = "web.service v1.web.service web.connect alias.service n1.node q.query none.service none.node none.query"

    async def answers(**settings: object) -> list[object]:
        found = []
        for name in [*names.split(), "a//b.node", "\x01.service", "web.service.dc1"]:
            for kind in (wire.A, wire.SRV, wire.TXT):
                request = DnsRequest(f"{name}.consul", kind, "consul", DnsSettings(**settings))
                reply = await result_of(partial(client.ask, request))
                found.append((name, reply.code, sorted(map(repr, reply.items))))
        return found

    expected, strict = await answers(), await answers(only_passing=True)
    assert strict != expected
    assert await answers(use_cache=True) == expected
    assert await answers(use_cache=True, only_passing=True) == strict
    pair.disconnect()
    names = names.removesuffix(" none.query")  # errors are not cached
    for name in names.split():
        request = DnsRequest(f"{name}.consul", wire.A, "consul", DnsSettings(use_cache=True))
        reply = await result_of(partial(client.ask, request))
        assert (name, reply.code, sorted(map(repr, reply.items))) in expected
    pair.clock.now += 10
    with pytest.raises(PyconsulError):
        request = DnsRequest("q.query.consul", wire.A, "consul", DnsSettings(use_cache=True, max_stale=5))
        await result_of(partial(client.ask, request))
