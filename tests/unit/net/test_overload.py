"""A server port with more to do than it can: Raft goes first, and nobody is closed for the server's delays."""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack

import pytest

from pyconsul.net.buffer_budget import SECONDS_MAX
from pyconsul.net.connection import FrameConnection
from pyconsul.net.frames import RAFT_PROTOCOL, RPC_PROTOCOL, frame
from pyconsul.net.listener import ACCEPTS_PER_ITERATION, Listener
from pyconsul.system.time_slices import SLICE_SECONDS
from tests.support.set_clock import SetClock

PER_SLICE = 4


class Port:
    """Each frame takes a part of a time slice."""

    def __init__(self, stack: ExitStack) -> None:
        self.clock = SetClock(0.0)
        self.listener = Listener(logging.getLogger("test"), 60.0, 0, self.clock)
        self.number = self.closed = 0
        self.received: list[bytes] = []
        self.connections: list[FrameConnection] = []
        self.listener.protocols = {RAFT_PROTOCOL: self._accept, RPC_PROTOCOL: self._accept}
        self._stack = stack

    def _accept(self) -> FrameConnection:
        self.connections.append(FrameConnection(self._on_frames, self._on_close))
        return self.connections[-1]

    def _on_frames(self, connection: FrameConnection, payloads: list[bytes]) -> None:
        self.clock.now += 1.01 * SLICE_SECONDS / PER_SLICE
        self.received += payloads

    def _on_close(self, connection: FrameConnection, reason: str) -> None:
        self.clock.now += 1.01 * SLICE_SECONDS / PER_SLICE
        self.closed += 1

    def dial(self) -> socket.socket:
        return self._stack.enter_context(socket.create_connection(("127.0.0.1", self.number), 30))

    async def connect(self, count: int, protocol: int = RPC_PROTOCOL) -> list[socket.socket]:
        expected = len(self.connections) + count
        peers = [self.dial() for _ in range(count)]
        for peer in peers:
            peer.sendall(bytes([protocol]))
        await growth(lambda: len(self.connections), expected)
        return peers


async def growth(count: Callable[[], int], end: int) -> int:
    """Runs the loop until ``count`` has reached ``end``. Returns the most that it grew in one iteration."""
    most = 0
    async with asyncio.timeout(30):
        while (before := count()) < end:
            await asyncio.sleep(0)
            most = max(most, count() - before)
    return most


@pytest.fixture
async def port() -> AsyncIterator[Port]:
    with ExitStack() as stack:
        port = Port(stack)
        port.number = await port.listener.start("127.0.0.1", 0)
        yield port
        await port.listener.stop()


@pytest.mark.consensus
async def test_many_readable_sockets_are_handled_in_slices_and_raft_does_not_wait(port: Port) -> None:
    agents, [server] = await port.connect(100), await port.connect(1, RAFT_PROTOCOL)
    for agent in agents:
        agent.sendall(frame(b"call"))
    server.sendall(frame(b"heartbeat"))
    assert await growth(lambda: len(port.received), 101) <= 2 * PER_SLICE + 1
    assert port.received.index(b"heartbeat") < 50


async def test_calls_from_other_servers_are_read_ahead_of_queued_calls_from_client_agents(port: Port) -> None:
    [agent] = await port.connect(1)
    port.listener.is_peer_host = lambda host: True
    [server] = await port.connect(1)
    port.listener.reads.hold()
    agent.sendall(frame(b"agent"))
    server.sendall(frame(b"server"))
    await growth(lambda: len(port.received), 1)
    assert port.received == [b"server"]


async def test_connections_that_close_together_deliver_their_last_frames_and_are_cleaned_up_in_batches(
    port: Port,
) -> None:
    for agent in await port.connect(100):
        agent.sendall(frame(b"last"))
        agent.close()
    assert await growth(lambda: port.closed, 100) <= 2 * PER_SLICE
    assert len(port.received) == 100


async def test_a_burst_of_connections_is_accepted_in_batches_rather_than_one_per_loop_iteration(port: Port) -> None:
    for _ in range(4 * ACCEPTS_PER_ITERATION):
        port.dial()
    assert await growth(lambda: len(port.listener.accepted), 4 * ACCEPTS_PER_ITERATION) >= ACCEPTS_PER_ITERATION


async def test_reading_pauses_while_a_connection_has_a_large_unprocessed_backlog(port: Port) -> None:
    [agent] = await port.connect(1)
    port.listener.reads.hold()
    payload = bytes(range(256)) * 20_000
    sent = asyncio.ensure_future(asyncio.to_thread(agent.sendall, frame(payload)))
    await growth(lambda: port.listener.queued.size, 1)
    for _ in range(200):
        await asyncio.sleep(0)
    assert port.listener.queued.size < 512 * 1024
    port.listener.reads.release()
    await sent
    await growth(lambda: len(port.received), 1)
    assert (port.received, port.listener.queued.size) == ([payload], 0)


async def test_frames_beyond_the_queue_limit_are_handled_at_once_and_no_connection_is_closed(port: Port) -> None:
    agents = await port.connect(10)
    port.listener.queued.size_max = 2500
    port.listener.reads.hold()
    for agent in agents:
        agent.sendall(frame(bytes(996)))
    await growth(lambda: len(port.received), 7)
    assert port.listener.queued.size == 3000
    port.listener.reads.release()
    await growth(lambda: len(port.received), 10)


async def test_connection_with_a_partial_frame_is_closed_after_the_timeout(port: Port) -> None:
    [agent] = await port.connect(1)
    agent.sendall(frame(b"whole")[:-1])
    await growth(lambda: len(port.listener.partial_frames), 1)
    for _ in range(int(SECONDS_MAX)):
        port.listener.sweep()
    await growth(lambda: port.closed, 1)
