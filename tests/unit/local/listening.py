"""A server on loopback for checks to talk to."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[object]]


@asynccontextmanager
async def listening(serve: Serve, context: ssl.SSLContext | None = None, host: str = "127.0.0.1") -> AsyncIterator[int]:
    """Its port. In the end it waits until all its connections are closed."""

    async def one(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError):  # a check hangs up as soon as it knows enough
            try:
                if context is not None:
                    await writer.start_tls(context)
                await serve(reader, writer)
            except BaseException:
                writer.transport.abort()
                raise
            writer.close()
            await writer.wait_closed()

    async with asyncio.TaskGroup() as connections:
        server = await asyncio.start_server(lambda *streams: connections.create_task(one(*streams)), host, 0)
        with closing(server):
            yield server.sockets[0].getsockname()[1]
            for _ in range(5):  # a connection that was just accepted takes some turns to reach its handler
                await asyncio.sleep(0)


LONG_S = 60.0
OK = b"HTTP/1.1 200 OK\r\n"


@asynccontextmanager
async def serving(
    answer: bytes, hang_up: bool = True, context: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[str, list[bytes]]]:
    """The server's address, and the heads of the requests it got."""
    asked: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(answer)
        if not hang_up:
            await reader.read()

    async with listening(serve, context) as port:
        yield f"127.0.0.1:{port}", asked
