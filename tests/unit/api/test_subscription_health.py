"""Streams and subscriptions leave a sick server, and outlast an outage of the cluster if they allow stale data."""

import asyncio
from itertools import pairwise

import pytest

from pyconsul.api.blocking import response_of
from pyconsul.api.feed import publisher, subscription_health
from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.net.http.request import Request
from pyconsul.rpc.wire.grpc_status import ABORTED, UNAVAILABLE, GrpcStatusError
from pyconsul.server.backend import MemberInfo, ReadMode
from pyconsul.state.fsm.commands import KVSet
from tests.support.feed_subscribers import Agent, FeedServer
from tests.support.settable_health import SICK
from tests.unit.api.stream.reader import Reader, until

FRESH = (ReadMode.DEFAULT, ReadMode.CONSISTENT)


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr(publisher, "PAUSE_SECONDS_MAX", 0)
    server = FeedServer(None)
    server.apply(KVSet(b"a", b"0"))
    return server


async def following(server, query):
    reader = await Reader(query).connect(server.app)
    await reader.got("end-of-snapshot")
    return reader


async def subscribed(server, count=1):
    agents = [Agent("web").subscribe(server) for _ in range(count)]
    await server.settle()
    return agents


async def test_a_stream_ends_when_the_server_can_no_longer_serve_its_consistency_mode(server):
    fresh, stale = await following(server, "kv="), await following(server, "kv=&stale")
    server.health.refuse(*FRESH)
    assert (await fresh.got("end")).data == {"Status": 500, "Error": SICK}
    server.apply(KVSet(b"a", b"1"))
    await stale.got("change")
    server.health.refuse(*ReadMode)
    await stale.got("end")
    await until(lambda: not fresh.is_connected and not stale.is_connected)
    assert not server.health.watchers


@pytest.mark.parametrize("refuses", [True, False])
async def test_a_stream_at_an_unhealthy_server_gives_pyconsul_clients_500_and_browsers_an_sse_end_event(
    server, refuses
):
    server.health.refuse(*FRESH if refuses else ())
    server.consensus.is_leader = False

    async def get(query, agent):
        return await response_of(server.app.handle(Request(b"GET", b"/v1/stream?" + query, {b"user-agent": agent})))

    standard, own = await get(b"kv=", b"Mozilla"), await get(b"kv=", b"pyconsul")
    assert (own.status, own.body.decode()) == (500, SICK if refuses else "No cluster leader")
    assert standard.status == 200
    assert standard.body == b'event: end\nretry: 1000\ndata: {"Status":500,"Error":"%b"}\n\n' % own.body
    assert (await get(b"", b"Mozilla")).status == 400


async def test_subscriptions_share_one_server_health_watcher_and_are_aborted_in_batches(server):
    agents = await subscribed(server, 3 * publisher.SUBSCRIPTIONS_PER_SLICE)
    assert len(server.health.watchers) == 1
    server.health.refuse(*ReadMode)
    counts = [len(server.publisher)]
    while counts[-1]:
        await asyncio.sleep(0)
        counts.append(len(server.publisher))
    assert max(a - b for a, b in pairwise(counts)) <= publisher.SUBSCRIPTIONS_PER_SLICE
    assert {agent.status for agent in agents} == {ABORTED}


async def test_an_unhealthy_server_gives_resuming_subscribers_unavailable_and_aborts_new_ones(server):
    (agent,) = await subscribed(server)
    agent.disconnect()
    server.health.refuse(*ReadMode)
    with pytest.raises(GrpcStatusError, match=SICK) as refusal:
        agent.subscribe(server)
    assert refusal.value.code == UNAVAILABLE
    assert (await subscribed(server))[0].status == ABORTED


@pytest.mark.parametrize(("second", "status"), [(ALIVE, ABORTED), (FAILED, None)])
async def test_a_leaderless_server_aborts_old_subscriptions_only_if_its_live_peers_could_form_a_quorum(
    server, monkeypatch, second, status
):
    looks = []

    def members(wan, role):
        looks.append(role)
        named = ((server.publisher.api.backend.node_id, ALIVE), ("one", ALIVE), ("two", second))
        return [MemberInfo(name, "", 0, {"id": name}, state, 0, 0, 0, 0, 0, 0) for name, state in named]

    monkeypatch.setattr(subscription_health, "ISOLATED_SECONDS", 0.001)
    monkeypatch.setattr(server.publisher.api.backend.agent, "members", members)
    monkeypatch.setattr(server.consensus, "peer_addresses", lambda: ["a", "b", "c"])
    (old,) = await subscribed(server)
    server.clock.offset_s += 2 * subscription_health.SETTLED_SECONDS
    server.consensus.is_leader = False
    server.health.refuse(*FRESH)
    (young,) = await subscribed(server)
    await until(lambda: len(looks) > 1)
    await server.settle()
    assert (old.status, young.status, young.index > 0) == (status, None, True)
    old.disconnect()
    young.disconnect()
