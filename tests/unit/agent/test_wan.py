"""Servers of one datacenter find each other in the WAN pool."""

import asyncio
import logging
from collections.abc import Sequence

import pytest

from pyconsul.agent import wan as module
from pyconsul.agent.wan import Wan
from pyconsul.gossip.pool.config import SERVER_ROLE, GossipConfig
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.net.dial import Dialer
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.system.clock import SystemClock
from pyconsul.system.failures import reported_as
from pyconsul.system.tasks import Tasks
from tests.support.seeds import seeded_random


async def test_a_failed_wan_join_of_a_server_known_from_lan_gossip_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "FLOOD_JOIN_SECONDS", 0.0)
    clock, random, tasks, logger = (
        SystemClock(),
        seeded_random(1),
        Tasks(reported_as("a test")),
        logging.getLogger("test"),
    )
    router = WanRouter("dc1", str, Dialer(), random)
    wan = Wan(
        GossipPool(GossipConfig(name="a.dc1", bind_address="127.0.0.1"), clock, random, logger),
        router,
        None,
        tasks,
        logger,
    )
    tags = {"role": SERVER_ROLE, "wan_join_port": "8302"}
    lan = GossipPool(GossipConfig(name="b", bind_address="127.0.0.1", tags=tags), clock, random, logger)
    tried: asyncio.Queue[Sequence[str]] = asyncio.Queue()

    async def refused(addresses: Sequence[str]) -> tuple[int, list[str]]:
        tried.put_nowait(addresses)
        return 0, ["connection refused"]

    monkeypatch.setattr(wan.pool, "join", refused)
    await lan.start(print)
    await wan.start({})
    try:
        tasks.start(wan.keep_flood_joining(lan))
        async with asyncio.timeout(60):
            assert [await tried.get(), await tried.get()] == [["b.dc1/127.0.0.1:8302"]] * 2
    finally:
        await tasks.stop()
        await wan.pool.stop()
        await lan.stop()
