"""An HTTP server and its clients, over real sockets."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.net.http.server import HttpServer
from pyconsul.testing.local_backend import LocalBackend, local_server
from tests.kit.memory import DEFAULT_CONFIG

DEADLINE_S = 10


class Peer:
    """A client that sends bytes and reads answers."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def ask(self, data: bytes) -> tuple[int, dict[str, str], bytes]:
        self.writer.write(data)
        return await self.answer()

    async def answer(self) -> tuple[int, dict[str, str], bytes]:
        """Status, headers, body of the next answer."""
        head = (await asyncio.wait_for(self.reader.readuntil(b"\r\n\r\n"), DEADLINE_S)).decode("latin-1")
        first, *lines = head.rstrip("\r\n").split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        body = await asyncio.wait_for(self.reader.readexactly(int(headers.get("Content-Length", "0"))), DEADLINE_S)
        return int(first.split(" ")[1]), headers, body

    async def rest(self) -> bytes:
        """All until the server closes."""
        return await asyncio.wait_for(self.reader.read(), DEADLINE_S)

    async def close(self) -> None:
        self.writer.close()
        with contextlib.suppress(OSError):
            await self.writer.wait_closed()


class HttpPort:
    """A server and its clients."""

    def __init__(self, server: HttpServer, backend: LocalBackend, port: int) -> None:
        self.server = server
        self.backend = backend
        self.port = port
        self.peers: list[Peer] = []

    async def connect(self) -> Peer:
        peer = Peer(*await asyncio.open_connection("127.0.0.1", self.port))
        self.peers.append(peer)
        return peer


@contextlib.asynccontextmanager
async def http_port(settings: RuntimeConfig | None = None) -> AsyncIterator[HttpPort]:
    backend = LocalBackend()
    server = await local_server(settings or DEFAULT_CONFIG, backend)
    [(_, port)] = await server.start(["127.0.0.1"], 0)
    here = HttpPort(server, backend, port)
    try:
        yield here
    finally:
        for peer in here.peers:
            await peer.close()
        await server.close(grace_s=0)
        backend.consensus.close()
