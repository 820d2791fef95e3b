"""A peer that reads steadily from a real socket keeps its connection, although the kernel takes no more for minutes."""

import asyncio
import logging
import random
import socket
import sys
from collections.abc import Callable

import pytest

from pyconsul.net.connection import FrameConnection
from pyconsul.net.frames import RPC_PROTOCOL, frame
from pyconsul.net.listener import Listener
from pyconsul.state.fsm.commands import KVSet
from tests.support.seeds import seed
from tests.unit.net.http.wire import http_port

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells the size of a socket's send queue")

SLOW_SECONDS, BYTES_PER_SECOND = 150, 2048


@pytest.fixture
def large() -> bytes:
    """More than the kernel buffers."""
    return random.Random(seed()).randbytes(8_000_000)


async def read_slowly(port: int, request: bytes, end: bytes, sweep: Callable[[int], None]) -> bytes:
    """Reads up to ``end`` or EOF, slowly at first. ``sweep`` tells the server how many seconds have passed."""
    loop, received = asyncio.get_running_loop(), bytearray()
    with socket.socket() as sock:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        await loop.sock_connect(sock, ("127.0.0.1", port))
        await loop.sock_sendall(sock, request)
        for second in range(SLOW_SECONDS):
            received += await loop.sock_recv(sock, BYTES_PER_SECOND)
            await asyncio.sleep(0)
            sweep(second)
        while not received.endswith(end) and (data := await loop.sock_recv(sock, 65_536)):
            received += data
    return bytes(received)


async def test_the_server_port_sends_a_large_reply_to_a_slow_reader(large: bytes) -> None:
    listener = Listener(logging.getLogger("test"))
    listener.protocols[RPC_PROTOCOL] = lambda: FrameConnection(lambda peer, _: peer.send(large), lambda *_: None)
    port, request = await listener.start("127.0.0.1", 0), bytes([RPC_PROTOCOL]) + frame(b"")
    received = await read_slowly(port, request, large[-16:], lambda second: listener.sweep())
    await listener.stop()
    assert len(received) == len(frame(large))
    assert received == frame(large)


async def test_the_http_server_sends_a_large_response_to_a_slow_reader(large: bytes) -> None:
    async with http_port() as here:
        here.backend.consensus.apply(KVSet(b"a", large))
        request, began = b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n", here.server.loop.time()
        received = await read_slowly(here.port, request, large[-16:], lambda second: here.server.sweep(began + second))
    assert len(received) > len(large)
    assert received.endswith(large)
