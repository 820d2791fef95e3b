"""Woken blocking queries whose long results cannot be shared derive them a few at a time."""

import asyncio

import pytest

from pyconsul.api import context
from pyconsul.model.catalog import Node
from pyconsul.state.fsm.commands import Register
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from tests.kit.memory import MemoryAgent, reply_of
from tests.kit.virtual_time import settle
from tests.unit.api.guarded_agent import SomeTokens

pytestmark = pytest.mark.virtual_time

NODES = 2000


@pytest.fixture
async def server(monkeypatch):
    """A server with a long list of nodes, at which one query may derive its result at a time."""
    monkeypatch.setattr(context, "DERIVING_MAX", 1)
    agent = MemoryAgent()
    for number in range(NODES - 1):  # The server's own node is listed too.
        register(agent, f"n{number}")
    return agent


def register(agent, name):
    agent.apply(Register(Node("", name, "10.0.0.1", "dc1")))


def watch(agent, number=0, token=None):
    """Begins a blocking query for all nodes, with a filter that no other query has."""
    target = f"/v1/catalog/nodes?index={agent.store.applied_index}&filter=Node!%3Dx{number}"
    return asyncio.ensure_future(reply_of(agent.begin("GET", target, token=token)))


async def test_watchers_wait_for_their_turn_but_a_plain_read_does_not(server):
    watchers = [watch(server, number) for number in range(3)]
    async with server.api.deriving:
        register(server, "new")
        assert len(await server.ask("GET", "/v1/catalog/nodes?filter=Node!%3Dy")) == NODES + 1
        await asyncio.sleep(1)
        assert not any(each.done() for each in watchers)
    assert [len(reply.json()) for reply in await asyncio.gather(*watchers)] == [NODES + 1] * 3


async def test_a_watcher_whose_connection_is_on_hold_does_not_keep_the_others_waiting(server):
    connection = server.caller.time_slices = TimeSlices(SystemClock())
    watcher = watch(server)
    async with server.api.deriving:
        register(server, "new")
        await settle()
        connection.hold()
    await asyncio.sleep(1)
    assert not server.api.deriving.locked()
    connection.release()
    assert len((await watcher).json()) == NODES + 1


@pytest.mark.access_control
async def test_a_watcher_that_loses_its_permission_while_it_waits_for_its_turn_gets_nothing_newer(server):
    tokens = server.api.resolver = SomeTokens(some='node_prefix "n" { policy = "read" }')
    watcher = watch(server, token="some")
    async with server.api.deriving:
        register(server, "new")
        await settle()
        tokens.give("some", "")
        register(server, "newer")
    assert (await watcher).json() == []


@pytest.mark.access_control
@pytest.mark.parametrize(("form", "count", "size"), [("recurse", 2000, 1), ("recurse", 3, 100_000), ("keys", 3000, 1)])
async def test_a_watcher_of_a_filtered_list_of_keys_waits_for_its_turn(server, form, count, size):
    server.api.resolver = SomeTokens(some='key_prefix "k/" { policy = "read" } key "k/0" { policy = "deny" }')
    for number in range(count):
        server.store.kv.set(2, b"k/%d" % number, bytes(size), 0)
    server.store.kv.set(2, b"k/last", bytes(size), 0)
    async with server.api.deriving:
        watcher = asyncio.ensure_future(reply_of(server.begin("GET", f"/v1/kv/k/?{form}&index=1", token="some")))
        await asyncio.sleep(1)
        assert not watcher.done()
    assert len((await watcher).json()) == count
