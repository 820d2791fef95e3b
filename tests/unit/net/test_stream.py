"""The TCP server for gossip."""

import asyncio
import socket
from unittest.mock import Mock

import pytest

from pyconsul.net.stream import StreamServer, bind_tcp


@pytest.mark.parametrize("iterations", range(4))
async def test_a_stop_closes_a_connection_that_has_only_just_arrived(iterations):
    """Several iterations of the event loop pass between accepting a connection and running its handler."""
    listening = bind_tcp("127.0.0.1", 0)
    server = StreamServer(listening, lambda *_: asyncio.Event().wait())
    accept = server._accept = Mock(wraps=server._accept)
    await server.start()
    with socket.create_connection(listening.getsockname()) as peer:
        peer.setblocking(False)
        async with asyncio.timeout(10):
            while not accept.called:
                await asyncio.sleep(0)
            for _ in range(iterations):
                await asyncio.sleep(0)
            await server.stop()
            assert await asyncio.get_running_loop().sock_recv(peer, 1) == b""
