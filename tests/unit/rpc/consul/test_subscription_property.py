"""Whatever changes, restores, revocations and reconnects happen, a subscriber's view equals a plain read."""

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from pyconsul.model.catalog import Service
from pyconsul.model.config_entry import SERVICE_DEFAULTS, TERMINATING, ConfigEntry
from pyconsul.state.changes import feed
from pyconsul.state.fsm.commands import Command, ConfigEntryDelete, ConfigEntrySet
from pyconsul.telemetry.names import FEED_DELIVERED, FEED_RESET, FEED_RESUMED
from tests.support.feed_subscribers import Agent
from tests.support.two_servers import SECRETS, SERVICE_NAMES, TwoServers

pytestmark = pytest.mark.gate


class World(TwoServers):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.agents = {
            Agent(name, secret, connect): self.servers[0]
            for secret in SECRETS
            for name, connect in (("web", False), ("web", True), ("DB", False))
        }

    async def step(self) -> None:
        draw = self.draw
        agent, chance = draw.choice(list(self.agents)), draw.random()
        if chance < 0.4:
            self.write(self.catalog_change())
        elif chance < 0.46:
            self.write(self.acl_change())
        elif chance < 0.58:
            self.catch_up(draw.randint(1, 12))
        elif chance < 0.76:
            self.agents[agent] = draw.choice(self.servers)
            agent.subscribe(self.agents[agent])
        elif chance < 0.8:
            agent.disconnect()
        elif chance < 0.83:
            agent.is_slow = True
        elif chance < 0.838:
            self.restore()
        elif chance < 0.842:
            self.install_snapshot()
        elif chance < 0.93:
            await asyncio.sleep(0)
        else:
            await self.compare()

    async def compare(self) -> None:
        for agent in self.agents:
            agent.drain()
        for server in self.servers:
            await server.settle()
        for agent, server in self.agents.items():
            if agent.status is not None:
                agent.subscribe(server)
                await server.settle()
            assert agent.view == await server.plain_read(agent), (agent.service, agent.secret, agent.connect)


class GatewayWorld(World):
    """Any service may become a terminating gateway, and lose that role again."""

    def service(self, node: str) -> Service:
        service = super().service(node)
        return replace(service, kind=TERMINATING, proxy=None, connect=None) if self.draw.random() < 0.4 else service

    def catalog_change(self) -> Command[Any]:
        pick, name = self.draw.choice, self.draw.choice(SERVICE_NAMES)
        if self.draw.random() < 0.75:
            return super().catalog_change()
        return pick(
            (
                ConfigEntrySet(ConfigEntry(TERMINATING, name, {"Services": [{"Name": "*"}]})),
                ConfigEntrySet(ConfigEntry(TERMINATING, name, {"Services": [{"Name": pick(SERVICE_NAMES)}]})),
                ConfigEntrySet(ConfigEntry(SERVICE_DEFAULTS, name, pick(({}, {"Destination": {"Port": 1}})))),
                ConfigEntryDelete(pick((TERMINATING, SERVICE_DEFAULTS)), name),
            )
        )


@pytest.mark.parametrize("seed", range(6))
async def test_a_change_of_connect_instances_wakes_watches_and_advances_the_connect_index(seed: int) -> None:
    world = GatewayWorld(seed)
    store, woken = world.servers[0].consensus.store, asyncio.Event()
    catalog = store.catalog

    def read() -> list[Any]:
        instances = catalog.connect_instances("web")
        return [(each, catalog.node(each.node), catalog.checks_of_instance(each.node, each.id)) for each in instances]

    for _ in range(500):
        before, index, watch = read(), catalog.connect_index("web"), store.watches.connect("web", woken.set)
        world.write(world.catalog_change())
        assert catalog.connect_index("web") >= index
        assert read() == before or (woken.is_set() and catalog.connect_index("web") == store.state_index)
        watch.cancel()
        woken.clear()


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("kind", [World, GatewayWorld])
async def test_a_subscribers_view_equals_a_direct_read_after_random_changes_and_reconnects(
    kind: type[World], seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    if seed % 2:  # topics load in several steps, and the buffer overflows
        monkeypatch.setattr(feed, "BATCH_ITEMS", 1)
        monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 8 * feed.ITEM_BYTES)
    world = kind(seed)
    for _ in range(600):
        await world.step()
    await world.compare()
    for metric in (FEED_DELIVERED, FEED_RESUMED, FEED_RESET):
        assert sum(server.count(metric) for server in world.servers), f"nothing tested {metric.name}"
    for agent in world.agents:
        agent.disconnect()
    for server in world.servers:
        assert not len(server.publisher)
        assert not server.consensus.store.watches.feed.topics
