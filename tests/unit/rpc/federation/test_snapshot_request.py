"""Consul reads a request to save a snapshot only once. Bytes that arrive later make it reset the download."""

import asyncio
import ssl
from contextlib import suppress
from unittest.mock import AsyncMock, Mock

from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.rpc.federation import snapshots
from pyconsul.server.backend import ReadMode
from tests.support.https_port import files

__all__ = ["files"]


async def test_close_notify_is_sent_in_one_write_with_the_request(files):
    incoming, outgoing, writes = ssl.MemoryBIO(), ssl.MemoryBIO(), asyncio.Queue()
    server = incoming_context(files.part("server")).wrap_bio(incoming, outgoing, server_side=True)
    connection = snapshots._Connection(outgoing_context(files.part("")), "localhost")
    connection.connection_made(Mock(asyncio.Transport, write=writes.put_nowait))
    router = Mock(reach=AsyncMock(return_value=connection))
    saving = asyncio.create_task(snapshots.save(router, "dc1", "", ReadMode.DEFAULT))
    await writes.get()  # the byte that selects TLS
    request = b""
    while not request:
        incoming.write(await writes.get())
        with suppress(ssl.SSLWantReadError):
            request = server.read()
        connection.data_received(outgoing.read())
    saving.cancel()
    await asyncio.wait([saving])
    assert b"dc1" in request and server.read() == b""
