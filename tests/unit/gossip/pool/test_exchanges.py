"""Exchanges that many other members begin at the same time."""

import asyncio
import logging
from typing import cast

import pytest

from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.messages import Ping, PushPull
from pyconsul.gossip.packet import Security
from pyconsul.gossip.pool.exchanges import Exchanges
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.streams import GossipStreams
from pyconsul.gossip.serf_base import SerfConfig
from pyconsul.gossip.stream_codec import StreamMessage
from pyconsul.gossip.swim import SwimConfig
from pyconsul.gossip.timings import LAN
from pyconsul.system.clock import SystemClock
from tests.support.seeds import seeded_random

SECURITY = Security(nonce=bytes)


class Core(GossipCore):
    """Notes in which iteration of the event loop it answers what."""

    def __init__(self) -> None:
        swim = SwimConfig(name="me", address=bytes(4), port=8301, timings=LAN, security=SECURITY)
        super().__init__(swim, SerfConfig(tags={}, timings=LAN), seeded_random(7))
        self.iteration = 0
        self.answered: list[tuple[type[StreamMessage], int]] = []

    def serve(self, now: float, message: StreamMessage) -> bytes | None:
        self.answered.append((type(message), self.iteration))
        return super().serve(now, message)


class Writer:
    """The part of a StreamWriter that an answer needs."""

    def __init__(self) -> None:
        self.transport = self
        self.data = b""

    def get_extra_info(self, name: str) -> None:
        return None

    def write(self, data: bytes) -> None:
        self.data += data

    async def drain(self) -> None:
        pass


async def answers_to(core: Core, messages: list[PushPull | Ping]) -> list[bytes]:
    """All messages are there before the first is read."""
    clock = SystemClock()
    core.start(clock.monotonic())
    streams = GossipStreams(SECURITY, compression=False)
    exchanges = Exchanges(core, clock, streams, 10.0, PoolLog(clock, logging.getLogger("test"), "lan"), lambda: None)
    writers = [Writer() for _ in messages]
    tasks = []
    for message, writer in zip(messages, writers, strict=True):
        reader = asyncio.StreamReader()
        reader.feed_data(message.encode())
        tasks.append(asyncio.create_task(exchanges.serve(reader, cast(asyncio.StreamWriter, writer))))
    while not all(task.done() for task in tasks):
        core.iteration += 1
        await asyncio.sleep(0)
    streams.close()
    return [writer.data for writer in writers]


@pytest.mark.parametrize("join", [True, False])
async def test_each_push_pull_reply_runs_in_its_own_event_loop_iteration(join: bool) -> None:
    core = Core()
    answers = await answers_to(core, [PushPull(join, ())] * 10)
    assert answers == [core.swim.state(join)] * 10
    assert len({iteration for _, iteration in core.answered}) == 10


async def test_tcp_ping_is_answered_before_queued_push_pull_requests() -> None:
    core = Core()
    await answers_to(core, [*[PushPull(True, ())] * 5, Ping("me", 4)])
    assert [kind for kind, _ in core.answered] == [Ping, *[PushPull] * 5]
