"""Who may connect to the server port, and how much of a frame may wait there for its end."""

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import cast

import msgspec
import pytest

from pyconsul.config.interfaces import has_ipv6
from pyconsul.formats import FORMAT_1
from pyconsul.net.buffer_budget import BufferBudget
from pyconsul.net.frames import RPC_PROTOCOL, frame
from pyconsul.net.listener import Listener
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcServer
from pyconsul.net.rpc_client import RpcClient
from tests.kit.virtual_time import until

PER_ADDRESS = 3


ECHO, LARGE = (Method[bytes, bytes](name, FORMAT_1) for name in ("echo", "large"))


class Port:
    """A listening server with a method."""

    def __init__(self, listener: Listener, number: int) -> None:
        self.listener, self.number = listener, number


@pytest.fixture
async def port() -> AsyncIterator[Port]:
    listener = Listener(logging.getLogger("test"), 5.0, PER_ADDRESS)
    rpc = RpcServer()
    rpc.register(ECHO, lambda argument, reply: reply(None, argument))
    rpc.register(LARGE, lambda argument, reply: reply(None, bytes(int(argument))))
    listener.protocols[RPC_PROTOCOL] = rpc.accept
    yield Port(listener, await listener.start("127.0.0.1", 0))
    await listener.stop()


async def connected(port: Port) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await asyncio.open_connection("127.0.0.1", port.number)


@pytest.mark.skipif(not has_ipv6(), reason="no IPv6 on this machine")
async def test_the_wildcard_address_listens_on_ipv4_and_ipv6() -> None:
    """Who comes by IPv4 has the same address as ever, for the log and the limit."""
    listener = Listener(logging.getLogger("test"), 5.0, 1)
    number = await listener.start("::", 0)
    for host in ("127.0.0.1", "::1"):
        _, held = await asyncio.open_connection(host, number)
        reader, writer = await asyncio.open_connection(host, number)
        assert await is_closed(reader)
        assert {each.address for each in listener.accepted} == {host}
        writer.close()
        held.close()
    await listener.stop()


async def is_closed(reader: asyncio.StreamReader) -> bool:
    try:
        return await asyncio.wait_for(reader.read(), 10) == b""
    except ConnectionResetError:
        return True


async def test_connections_per_address_are_limited_and_closing_one_frees_a_slot(port: Port) -> None:
    held = [await connected(port) for _ in range(PER_ADDRESS)]
    reader, writer = await connected(port)
    assert await is_closed(reader)
    assert port.listener.refusals.count == 1
    writer.close()
    held[0][1].write(b"\x00")  # a stranger is closed
    assert await is_closed(held[0][0])
    client = RpcClient(f"127.0.0.1:{port.number}")
    assert await client.invoke(ECHO, b"there is room") == b"there is room"
    client.close()
    for _, writer in held:
        writer.close()


async def test_buffered_partial_frames_are_bounded_and_other_peers_are_served(port: Port) -> None:
    port.listener.partial_frames = BufferBudget("half frames", port.listener.partial_frames.drop, 1_000_000)
    attackers = [await connected(port) for _ in range(PER_ADDRESS - 1)]
    for _, writer in attackers:
        writer.write(bytes([RPC_PROTOCOL]) + (60_000_000).to_bytes(4, "big") + bytes(700_000))
    assert await is_closed(attackers[0][0]) or await is_closed(attackers[1][0])
    assert port.listener.partial_frames.bytes <= 1_000_000
    client = RpcClient(f"127.0.0.1:{port.number}")
    assert await client.invoke(ECHO, bytes(800_000)) == bytes(800_000)
    client.close()
    for _, writer in attackers:
        writer.close()


async def test_unread_responses_are_bounded_and_other_peers_are_served(port: Port) -> None:
    port.listener.unread = BufferBudget("answers", port.listener.unread.drop, 20_000_000)
    attackers = [await connected(port) for _ in range(PER_ADDRESS - 1)]
    answer = 300_000
    question = frame(msgspec.msgpack.encode([1, "large", str(answer).encode()]))
    for _, writer in attackers:
        cast(asyncio.Transport, writer.transport).pause_reading()
        writer.write(bytes([RPC_PROTOCOL]) + question * 150)
    await until(lambda: port.listener.refusals.count)
    assert port.listener.unread.bytes <= 20_000_000
    client = RpcClient(f"127.0.0.1:{port.number}")
    assert len(await client.invoke(LARGE, b"5000000")) == 5_000_000
    client.close()
    for _, writer in attackers:
        writer.transport.abort()


async def test_a_peer_that_keeps_reading_receives_60_mb_of_concurrent_rpc_responses(port: Port) -> None:
    client = RpcClient(f"127.0.0.1:{port.number}")
    answers = await asyncio.gather(*(client.invoke(LARGE, b"300000", None) for _ in range(200)))
    assert sum(map(len, answers)) == 60_000_000
    client.close()
