"""Requests between servers over a real socket: answers, failures, cut connections, strangers."""

import asyncio
import logging
import sys
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.net.connection import OutboundProtocol
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import RPC_PROTOCOL, frame
from pyconsul.net.listener import Listener
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcFailure, RpcServer
from pyconsul.net.rpc_client import RpcClient
from tests.unit.net.transports import deafen

ECHO, REFUSE, HOLD, NOTHING = (Method[bytes, bytes](name, FORMAT_1) for name in ("echo", "refuse", "hold", "nothing"))


class Peer:
    """A listening server with a few methods."""

    def __init__(self) -> None:
        self.listener = Listener(logging.getLogger("test"))
        self.held: list[Reply] = []
        rpc = RpcServer()
        rpc.register(ECHO, lambda argument, reply: reply(None, argument))
        rpc.register(REFUSE, lambda argument, reply: reply(RpcFailure("apply", "no"), b""))
        rpc.register(HOLD, lambda argument, reply: self.held.append(reply))
        self.listener.protocols[RPC_PROTOCOL] = rpc.accept
        self.port = 0

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    peer = Peer()
    peer.port = await peer.listener.start("127.0.0.1", 0)
    yield peer
    await peer.listener.stop()


async def test_many_requests_share_one_connection(peer: Peer) -> None:
    client = RpcClient(peer.address)
    answers = await asyncio.gather(*(client.invoke(ECHO, b"%d" % number) for number in range(100)))
    assert answers == [b"%d" % number for number in range(100)]
    assert len(peer.listener.accepted) == 1
    client.close()


async def test_flood_of_requests_is_answered_in_order_while_another_client_is_served(peer: Peer) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", peer.port)
    questions = (frame(msgspec.msgpack.encode([number, "echo", b""])) for number in range(5000))
    writer.write(bytes([RPC_PROTOCOL]) + b"".join(questions))
    client = RpcClient(peer.address)
    assert await client.invoke(ECHO, b"between them") == b"between them"
    for number in range(5000):
        size = int.from_bytes(await reader.readexactly(4), "big")
        assert msgspec.msgpack.decode(await reader.readexactly(size)) == [number, None, b""]
    client.close()
    writer.close()


async def test_a_handler_failure_or_an_unknown_method_raises_rpc_error_at_the_caller(peer: Peer) -> None:
    client = RpcClient(peer.address)
    with pytest.raises(RpcError, match=r"^no$"):
        await client.invoke(REFUSE, b"")
    with pytest.raises(RpcError, match="can't find method nothing"):
        await client.invoke(NOTHING, b"")
    client.close()


async def test_a_cut_connection_fails_its_pending_call_and_the_next_call_redials(peer: Peer) -> None:
    client = RpcClient(peer.address)
    asked = asyncio.ensure_future(client.invoke(HOLD, b""))
    while not peer.held:
        await asyncio.sleep(0)
    for connection in list(peer.listener.accepted):
        connection.transport.abort()
    with pytest.raises(RpcError) as caught:
        await asked
    assert caught.value.sent
    assert await client.invoke(ECHO, b"again") == b"again"
    client.close()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="sockets have no filters")
async def test_a_connection_to_a_silent_peer_is_replaced(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.net.connection.USER_TIMEOUT_SECONDS", 1)
    waiting, asking = RpcClient(peer.address), RpcClient(peer.address)
    asked = [asyncio.ensure_future(client.invoke(HOLD, b"", seconds_max=None)) for client in (waiting, asking)]
    while len(peer.held) < 2:
        await asyncio.sleep(0)
    for connection in peer.listener.accepted:
        deafen(connection.transport)
    asked.append(asyncio.ensure_future(asking.invoke(ECHO, b"anybody there?", None)))
    for each in asked:
        with pytest.raises(RpcError, match=r"timed out|reset by peer") as caught:  # whichever end notices it first
            await asyncio.wait_for(each, 30)
        assert caught.value.sent
    assert await asking.invoke(ECHO, b"by a new connection") == b"by a new connection"
    for client in (waiting, asking):
        client.close()


async def test_a_timed_out_call_is_no_longer_pending_and_the_next_call_succeeds(peer: Peer) -> None:
    client = RpcClient(peer.address)
    with pytest.raises(RpcError, match="i/o timeout"):
        await client.invoke(HOLD, b"", seconds_max=0.0)
    assert not client.waiting
    assert await client.invoke(ECHO, b"a") == b"a"
    client.close()


async def test_a_refused_connection_gives_consuls_error_text() -> None:
    listener = Listener(logging.getLogger("test"))
    port = await listener.start("127.0.0.1", 0)
    await listener.stop()
    client = RpcClient(f"127.0.0.1:{port}")
    with pytest.raises(RpcError) as caught:
        await client.invoke(ECHO, b"")
    assert str(caught.value) == f"failed to get conn: dial tcp 127.0.0.1:{port}: connect: connection refused"
    assert not caught.value.sent


@pytest.mark.parametrize("hello", [b"\x00", b"GET / HTTP/1.1\r\n\r\n", b""])
async def test_connections_without_a_known_protocol_are_closed_and_counted(peer: Peer, hello: bytes) -> None:
    peer.listener.handshake_seconds = 0.2
    reader, writer = await asyncio.open_connection("127.0.0.1", peer.port)
    writer.write(hello)
    with pytest.raises(ConnectionResetError):
        # An aborted connection is reset; a silent one is reset after the handshake time.
        if await asyncio.wait_for(reader.read(), 5) == b"":
            raise ConnectionResetError
    writer.close()
    assert peer.listener.refusals.count == 1


async def test_garbage_after_the_protocol_byte_closes_only_that_connection(peer: Peer) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", peer.port)
    writer.write(bytes([RPC_PROTOCOL]) + b"\xff\xff\xff\xff")
    with pytest.raises(ConnectionResetError):
        if await asyncio.wait_for(reader.read(), 5) == b"":
            raise ConnectionResetError
    writer.close()
    client = RpcClient(peer.address)
    assert await client.invoke(ECHO, b"well") == b"well"
    client.close()


async def test_a_dial_that_is_cancelled_as_it_connects_leaks_no_connection(peer: Peer) -> None:
    connected = asyncio.Event()

    class Slow(Dialer):
        async def _connect(self, address: str, connection: OutboundProtocol, *how: Any) -> None:
            await super()._connect(address, connection, *how)
            made.append(connection)
            connected.set()
            await asyncio.Event().wait()

    made: list[OutboundProtocol] = []
    dialling = asyncio.create_task(Slow().dial(peer.address, RPC_PROTOCOL, lambda *_: None, lambda *_: None))
    await connected.wait()
    dialling.cancel()
    with pytest.raises(asyncio.CancelledError):
        await dialling
    assert [connection.closed for connection in made] == [True]
