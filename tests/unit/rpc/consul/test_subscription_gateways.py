"""Subscriptions to Connect instances that include a terminating gateway."""

import asyncio

import pytest

from pyconsul.model.catalog import Node, Service
from pyconsul.model.config_entry import TERMINATING, ConfigEntry
from pyconsul.state.changes import feed
from pyconsul.state.changes.topics import ServiceHealth
from pyconsul.state.fsm.commands import ConfigEntryDelete, ConfigEntrySet, Register
from pyconsul.telemetry.names import FEED_RESUMED
from tests.support.feed_subscribers import Agent, FeedServer

NAMES = [f"s{number}" for number in range(200)]


def register(name: str, kind: str = "", port: int = 1) -> Register:
    return Register(Node("", name, "10.0.0.1", "dc1"), Service("", name, name, kind=kind, port=port))


def link(*names: str) -> ConfigEntrySet:
    return ConfigEntrySet(ConfigEntry(TERMINATING, "egress", {"Services": [{"Name": name} for name in names]}))


def server_with(*names: str) -> FeedServer:
    server = FeedServer(None)
    for command in (register("egress", TERMINATING), *map(register, names)):
        server.apply(command)
    return server


@pytest.mark.parametrize("listed", [["*"], NAMES], ids=["wildcard", "names"])
async def test_a_gateway_change_reaches_many_subscribers_in_batches_without_resets(
    listed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 8 * feed.ITEM_BYTES)
    server, reads, read = server_with(*NAMES), [], ServiceHealth.read
    agents = [Agent(name, connect=True).subscribe(server) for name in NAMES * 2]
    await server.settle()
    monkeypatch.setattr(ServiceHealth, "read", lambda source, key: reads.append(key) or read(source, key))
    for change in (link(*listed), register("egress", TERMINATING, port=2), ConfigEntryDelete(TERMINATING, "egress")):
        reads.clear()
        server.apply(change)
        while not reads:
            await asyncio.sleep(0)
        assert len(reads) < len(NAMES)
        await server.settle()
        view = await server.plain_read(agents[0])
        assert len(reads) == len(NAMES)
        assert all((agent.status, agent.view) == (None, view) for agent in agents)


async def test_resubscribing_drops_a_gateway_unlinked_meanwhile_and_advances_the_index() -> None:
    servers = first, second = server_with("web"), server_with("web")
    agent, _ = (Agent("web", connect=True).subscribe(server) for server in servers)
    await second.settle()
    first.apply(link("*"))
    await first.settle()
    index = agent.index
    second.apply(link("*"))
    second.apply(link())
    agent.subscribe(second)
    await second.settle()
    assert not agent.view and agent.index > index


async def test_a_connect_subscription_with_a_gateway_resumes() -> None:
    server, agent = server_with("web"), Agent("web", connect=True)
    server.apply(link("web"))
    server.apply(Register(Node("", "n", "10.0.0.1", "dc1"), Service("", "web", "web", connect={"Native": True})))
    agent.index = server.consensus.store.catalog.connect_index("web")
    server.apply(register("other"))
    agent.subscribe(server)
    await server.settle()
    assert server.count(FEED_RESUMED) == 1
