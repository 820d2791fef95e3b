"""A client agent serves blocking queries of a service's health from views, with the results that a server gives."""

import asyncio
import gc

import pytest

from pyconsul.errors import NoLeaderError
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.net.http.response import StreamedResponse
from pyconsul.rpc.forwarding import views
from pyconsul.rpc.forwarding.view_queries import ViewQuery
from pyconsul.rpc.forwarding.view_service import ViewSubscription
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.changes import feed
from pyconsul.state.fsm.commands import Register
from pyconsul.system.clock import SystemClock
from pyconsul.testing.local_backend import META
from tests.kit.memory import MANAGEMENT, index_of, reply_of
from tests.kit.virtual_time import elapsed, settle, until
from tests.support.settable_health import SettableHealth
from tests.support.two_servers import EVERYTHING, SECRETS, TwoServers
from tests.unit.rpc.forwarding.client_and_server import connected, connected_to

pytestmark = pytest.mark.virtual_time

WEB = "/v1/health/service/web"
BACKEND = "X-Consul-Query-Backend"


@pytest.fixture
async def pair():
    async with connected(acls=True) as made:
        made.client.api.clock = SystemClock()
        made.health = made.backend.consensus.health = SettableHealth()
        register(made, "n1")
        yield made


def register(pair, node, service="web", output=""):
    check = Check(node, "c", "c", "passing", output=output, service_id=service)
    pair.server.apply(Register(Node("", node, "10.0.0.1", "dc1"), Service(node, service, service), [check]))


async def blocked(pair, options="stale", token=MANAGEMENT):
    """A query with the current index, once it waits."""
    index = pair.server.store.catalog.service_index("web")
    task = asyncio.create_task(pair.ask(f"{WEB}?index={index}&{options}", token=token))
    await asyncio.sleep(0.25)
    assert not task.done(), task.result()
    return task


def nodes(reply):
    return [each["Node"]["Node"] for each in reply.json()]


def hold_read_indexes(pair, monkeypatch):
    """Makes the server a follower. Returns the callbacks of the reads that wait for the leader."""
    consensus, held = pair.backend.consensus, []
    monkeypatch.setattr(consensus, "read_now", lambda mode: META if mode is ReadMode.STALE else None)
    monkeypatch.setattr(consensus, "read_then", lambda mode, done: held.append(done))
    return held


@pytest.mark.parametrize("mode", ["stale", "", "consistent", "max_stale=5s"])
async def test_equal_queries_share_one_subscription_and_none_is_forwarded(pair, mode):
    for node in ("n2", "n0"):
        queries = [await blocked(pair, f"{mode}&wait={minutes}m") for minutes in (1, 2, 3)]
        register(pair, node)
        expected = await pair.server.fetch("GET", f"{WEB}?{mode}")
        for reply in await asyncio.gather(*queries):
            assert reply == (200, expected.body, {**expected.headers, BACKEND: "streaming"})
    assert (len(pair.server.publisher), pair.calls) == (1, [])


async def test_repeated_stale_blocking_queries_send_no_rpc_after_subscribing(pair):
    for node in ("n2", "n3", "n4"):
        query = await blocked(pair)
        register(pair, node)
        assert node in nodes(await query)
    assert pair.rpc.sent.total == 1


@pytest.mark.gate
@pytest.mark.parametrize("seed", range(4))
async def test_after_random_changes_a_view_gives_the_same_body_and_headers_as_the_server(seed, monkeypatch):
    monkeypatch.setattr(views, "UNSUITABLE_SECONDS", 0.0)
    if seed % 2:  # snapshots have several parts, and the buffer overflows
        monkeypatch.setattr(feed, "BATCH_ITEMS", 1)
        monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 4 * feed.ITEM_BYTES)
    world, backends = TwoServers(seed), []
    draw, server = world.draw, world.servers[0].agent
    async with connected_to(server) as pair:
        for _ in range(300):
            for _ in range(draw.randint(0, 4)):
                world.write(world.catalog_change() if draw.random() < 0.97 else world.acl_change())
            if draw.random() < 0.01:
                world.restore()
            target = f"{WEB}?index=1&wait=1ms&" + draw.choice(("", "passing", "tag=X", "tag=x&passing=0", "dc=dc1"))
            secret = draw.choice(SECRETS)
            got, expected = await pair.ask(target, token=secret), await server.forward("GET", target, token=secret)
            backends.append(got.headers.pop(BACKEND, None))
            expected.headers.pop(BACKEND, None)
            assert got == expected
    assert backends.count("streaming") > 30 < backends.count("blocking-query")


async def test_a_node_meta_query_returns_the_current_index_even_when_no_instance_matches(pair):
    for rack, expected in (("b", []), ("a", ["n1"]), ("b", [])):
        query = await blocked(pair, "stale&node-meta=rack:a")
        node = {"Node": "n1", "Address": "10.0.0.1", "NodeMeta": {"rack": rack}}
        await pair.server.ask("PUT", "/v1/catalog/register", node)
        reply = await query
        assert (nodes(reply), index_of(reply)) == (expected, pair.server.store.state_index)
    assert not pair.calls


@pytest.mark.parametrize(
    "options",
    [
        "filter=Service.Port==0",
        "near=_agent",
        "peer=p",
        "dc=dc9",
        "ns=n",
        "passing=x",
        "wait=x",
        "stale&consistent",
    ],
)
async def test_queries_with_unsupported_or_invalid_parameters_are_forwarded_to_the_server(pair, options):
    target = f"{WEB}?index=1&{options}"
    assert await pair.ask(target) == await pair.server.forward("GET", target)
    assert not len(pair.server.publisher)


async def test_use_streaming_backend_false_forwards_each_query():
    async with connected({"use_streaming_backend": False}) as pair:
        register(pair, "n1")
        register(pair, "n2")
        assert (await pair.ask(f"{WEB}?index=1")).headers[BACKEND] == "blocking-query"


# Consistency


async def test_a_default_consistency_query_waits_for_a_read_index_requested_after_its_arrival(pair, monkeypatch):
    held = hold_read_indexes(pair, monkeypatch)
    first, *later = [await blocked(pair, "") for _ in range(3)]
    register(pair, "n2")
    await asyncio.sleep(1)
    assert not first.done()
    held.pop()(META)
    assert nodes(await first) == ["n1", "n2"]
    await until(lambda: held)
    assert not any(each.done() for each in later), "that read index was requested before they arrived"
    register(pair, "n3")
    held.pop()(META)
    assert [nodes(await each) for each in later] == [["n1", "n2", "n3"]] * 2
    assert not held, "they have shared one"


async def test_a_query_is_forwarded_to_the_server_if_its_read_index_request_fails(pair, monkeypatch):
    held = hold_read_indexes(pair, monkeypatch)
    query = await blocked(pair, "")
    register(pair, "n2")
    held.pop()(NoLeaderError())
    await until(lambda: held)
    held.pop()(META)
    assert (await query).headers[BACKEND] == "blocking-query"


async def test_without_a_leader_a_view_answers_only_stale_queries(pair):
    for mode in ("", "stale"):
        await pair.ask(f"{WEB}?index=1&{mode}")
    pair.backend.consensus.is_leader = False
    assert (await pair.ask(f"{WEB}?index=1"))[:2] == (500, b"No cluster leader")
    headers = (await pair.ask(f"{WEB}?index=1&stale")).headers
    assert (headers[BACKEND], headers["X-Consul-Knownleader"]) == ("streaming", "false")


async def test_a_view_older_than_max_stale_is_not_used(pair, monkeypatch):
    monkeypatch.setattr(pair.backend.consensus, "read_now", lambda mode: ReadMeta(True, 2000, False))
    within, beyond = [(await pair.ask(f"{WEB}?index=1&max_stale={bound}")).headers for bound in ("3s", "1s")]
    assert (within[BACKEND], within["X-Consul-Lastcontact"]) == ("streaming", "2000")
    assert (beyond[BACKEND], beyond["X-Consul-Effective-Consistency"]) == ("blocking-query", "leader")


async def test_a_snapshot_restore_ends_a_blocking_query(pair):
    machine = pair.backend.consensus.machine
    query = await blocked(pair)
    machine.restore(machine.snapshot())
    assert nodes(await query) == ["n1"]
    assert elapsed() < 10


# Permissions


@pytest.mark.access_control
async def test_deleting_a_token_gives_its_queries_403_while_other_tokens_keep_streaming(pair):
    token = await pair.server.create_token(EVERYTHING)
    revoked, other = await blocked(pair, token=token["SecretID"]), await blocked(pair)
    await pair.server.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    register(pair, "n2")
    assert (await revoked).status == (await pair.ask(f"{WEB}?index=1&stale", token=token["SecretID"])).status == 403
    assert (await other).headers[BACKEND] == "streaming"


async def test_writing_a_token_wakes_no_subscription_of_another(pair, monkeypatch):
    query = await blocked(pair, token=(await pair.server.create_token(EVERYTHING))["SecretID"])
    served, serve = [], ViewSubscription.serve
    monkeypatch.setattr(ViewSubscription, "serve", lambda view: served.append(view) or serve(view))
    other = await pair.server.ask("PUT", "/v1/acl/token", {})
    await pair.server.ask("DELETE", f"/v1/acl/token/{other['AccessorID']}")
    await settle()
    assert not served
    register(pair, "n2")
    assert nodes(await query) == ["n1", "n2"] and served


@pytest.mark.access_control
async def test_an_instance_that_the_token_may_not_read_is_reported_as_filtered(pair):
    secret = (await pair.server.create_token(EVERYTHING + ' node "n2" { policy = "deny" }'))["SecretID"]
    query = await blocked(pair, token=secret)
    assert not pair.calls
    register(pair, "n2")
    reply = await query
    assert (nodes(reply), reply.headers["X-Consul-Results-Filtered-By-Acls"]) == (["n1"], "true")


# Time


@pytest.mark.parametrize(("options", "seconds"), [("wait=2s", 2), ("", 5), ("wait=1h&stale", 8)])
async def test_a_view_query_times_out_after_the_servers_default_or_maximum_query_time(options, seconds):
    async with connected(server={"default_query_time": "5s", "max_query_time": "8s"}) as pair:
        register(pair, "n1")
        assert (await (await blocked(pair, options))).headers[BACKEND] == "streaming"
        assert seconds <= elapsed() < seconds + 2


async def test_a_blocking_health_query_returns_200_at_once_when_its_client_agent_shuts_down(pair):
    answer = pair.client.begin("GET", f"{WEB}?index=999", token=MANAGEMENT)
    answer.then((responses := []).append)
    assert answer.waits_for_news
    answer.hurry()
    await until(lambda: responses, seconds=5)
    assert responses[0].status == 200


@pytest.mark.parametrize("fault", ["connection lost", "server left", "server sick"])
async def test_a_query_keeps_blocking_for_its_remaining_wait_when_its_subscription_ends(pair, fault):
    query, address = await blocked(pair, "wait=8s"), f"127.0.0.1:{pair.port}"
    await asyncio.sleep(4)
    assert pair.rpc.addresses_in_use() == {address}
    if fault == "server sick":
        pair.health.refuse(ReadMode.DEFAULT)
    else:
        (pair.rpc.leave if fault == "server left" else pair.rpc.pool.drop)(address, "a test")
    reply, is_forwarded = await query, fault == "server sick"
    assert (nodes(reply), len(pair.calls), len(pair.server.publisher)) == (["n1"], is_forwarded, not is_forwarded)
    assert 8 <= elapsed() < 11


async def test_a_blocking_query_survives_a_leader_outage_longer_than_the_hold_timeout(pair):
    pair.rpc.hold_seconds = 1.0
    query, consensus = await blocked(pair, ""), pair.backend.consensus
    consensus.is_leader = False
    pair.health.refuse(ReadMode.DEFAULT)
    await asyncio.sleep(5)
    consensus.is_leader = True
    register(pair, "n2")
    assert nodes(await query) == ["n1", "n2"]


async def test_a_view_is_replaced_after_its_lifetime_and_freed_on_agent_and_server_when_idle(pair, monkeypatch):
    for name, seconds in (("IDLE_SECONDS", 0.5), ("LIFETIME_SECONDS_MIN", 2), ("LIFETIME_SECONDS_MAX", 2)):
        monkeypatch.setattr(views, name, seconds)
    kinds = (views.HealthView, ViewQuery, ViewSubscription)
    earlier = {each for each in gc.get_objects() if type(each) in kinds}
    gc.disable()
    try:
        old = await blocked(pair)
        await asyncio.sleep(3)
        new = await blocked(pair)
        assert len(pair.server.publisher) == 2
        register(pair, "n2")
        assert await old == await new
        await until(lambda: not len(pair.server.publisher), seconds=2)
        await settle()
        assert {each for each in gc.get_objects() if type(each) in kinds} == earlier
    finally:
        gc.enable()
    assert not pair.rpc.addresses_in_use()


# Limits


@pytest.mark.parametrize("limit", ["VIEWS_MAX", "VIEW_BYTES_MAX", "BYTES_MAX", "KEY_BYTES_MAX"])
async def test_queries_are_forwarded_when_a_view_count_or_size_limit_is_exceeded(pair, monkeypatch, limit):
    monkeypatch.setattr(views, limit, 0)
    reply = await pair.ask(f"{WEB}?index=1")
    assert (nodes(reply), reply.headers[BACKEND]) == (["n1"], "blocking-query")
    assert not len(pair.server.publisher)


async def test_a_large_response_is_streamed_and_unaffected_by_later_changes(pair):
    for number in range(9):
        register(pair, f"m{number}", output="x" * 100_000)
    expected = await pair.server.fetch("GET", WEB)
    unread = await pair.client.respond("GET", f"{WEB}?index=1", token=MANAGEMENT)
    register(pair, "n2")
    assert "n2" in nodes(await pair.ask(f"{WEB}?index=1"))
    assert isinstance(unread, StreamedResponse)
    assert await reply_of(unread) == (200, expected.body, {**expected.headers, BACKEND: "streaming"})


async def test_the_servers_read_rate_limit_applies_to_queries_served_from_views():
    limits = {"request_limits": {"mode": "enforcing", "read_rate": 0.001}}
    async with connected(server={"limits": limits}) as pair:
        register(pair, "n1")
        register(pair, "n2")
        assert [(await pair.ask(f"{WEB}?index=1")).status for _ in range(2)] == [200, 429]


async def test_the_server_holds_back_view_updates_while_the_client_agent_does_not_read(pair):
    await pair.ask(f"{WEB}?index=1")
    transport = pair.rpc.pool.client(f"127.0.0.1:{pair.port}")._connection._transport
    (subscription,) = pair.server.publisher._all.members
    transport.pause_reading()
    for number in range(120):
        register(pair, "n1", output=f"{number:100000}")
        await settle()
    assert 0 < subscription._sink.connection.unsent_bytes < 1_000_000
    transport.resume_reading()
    await until(lambda: not subscription._is_behind())
    assert (await pair.ask(f"{WEB}?index=1")).body == (await pair.server.fetch("GET", WEB)).body
    assert not pair.calls
