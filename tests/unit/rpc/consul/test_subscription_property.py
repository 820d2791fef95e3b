"""Whatever changes, restores, revocations and reconnects happen, a subscriber's view equals a plain read."""

from __future__ import annotations

import asyncio

import pytest

from pyconsul.state import feed
from pyconsul.telemetry.names import FEED_DELIVERED, FEED_RESET, FEED_RESUMED
from tests.support.feed_subscribers import Agent
from tests.support.two_servers import SECRETS, TwoServers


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


@pytest.mark.parametrize("seed", range(8))
async def test_a_view_equals_a_plain_read(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 2:  # topics load in several steps, and the buffer overflows
        monkeypatch.setattr(feed, "BATCH_ITEMS", 1)
        monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 8 * feed.ITEM_BYTES)
    world = World(seed)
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
