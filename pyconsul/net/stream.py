"""Short TCP connections for gossip, with one message in each direction."""

import asyncio
import errno
import logging
import os
import socket
from collections.abc import Awaitable, Callable

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import PeerError
from pyconsul.net.admission import NO_DESCRIPTORS, RefusalLog, accepting, are_descriptors_short
from pyconsul.system.failures import reported_as
from pyconsul.system.limits import limit_reached
from pyconsul.system.tasks import Tasks

CHUNK = 64 * 1024
BACKLOG = 128
CONNECTIONS_MAX = 256
"""The maximum number of incoming connections of one gossip pool. Further ones are closed."""

_REASONS = {
    errno.ECONNREFUSED: "connect: connection refused",
    errno.EHOSTUNREACH: "connect: no route to host",
    errno.ENETUNREACH: "connect: network is unreachable",
    errno.EADDRNOTAVAIL: "connect: cannot assign requested address",
    errno.EINVAL: "connect: invalid argument",
    errno.ETIMEDOUT: "i/o timeout",
}


def bind_tcp(host: str, port: int, *, one_family: bool = False) -> socket.socket:
    """Returns a non-blocking TCP socket that listens on ``host:port``. Raises OSError on failure.

    The host "::" is dual-stack, unless ``one_family`` is set.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, one_family)
        sock.bind((host, port))
        sock.listen(BACKLOG)
    except BaseException:
        sock.close()
        raise
    return sock


async def exchange[T](
    host: str, port: int, data: bytes, read: Callable[[asyncio.StreamReader], Awaitable[T]], timeout: float
) -> T:
    """Connects, sends, reads one message, closes. Raises PeerError with Go's error text."""
    target = join_host_port(host, port)
    writer: asyncio.StreamWriter | None = None
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(data)
            await writer.drain()
            return await read(reader)
    except TimeoutError:
        action = "dial" if writer is None else "read"
        raise PeerError(f"{action} tcp {target}: i/o timeout") from None
    except EOFError:
        raise PeerError("EOF") from None
    except OSError as error:
        reason = _REASONS.get(error.errno or 0) or (os.strerror(error.errno) if error.errno else str(error)).lower()
        if writer is None:
            raise PeerError(f"dial tcp {target}: {reason}") from None
        local = writer.get_extra_info("sockname") or ("", 0)
        raise PeerError(f"read tcp {join_host_port(local[0], local[1])}->{target}: read: {reason}") from None
    finally:
        if writer is not None:
            await close(writer)


async def close(writer: asyncio.StreamWriter) -> None:
    """Closes a stream and waits up to a second for that to finish, ignoring errors. Buffered data is still sent."""
    writer.close()
    try:
        async with asyncio.timeout(1.0):
            await writer.wait_closed()
    except OSError as error:  # The stream is closed even after an error or a timeout.
        # Break a reference cycle: the StreamReader stores the error, whose traceback refers to the StreamReader.
        error.__traceback__ = error.__context__ = None


class StreamServer:
    """The TCP server for gossip, which runs ``handle`` for each connection.

    ``handle`` must apply its own timeout. Connections beyond ``CONNECTIONS_MAX`` are closed.
    """

    def __init__(
        self,
        sock: socket.socket,
        handle: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]],
    ) -> None:
        self._socket = sock
        self._handle = handle
        self._server: asyncio.Server | None = None
        self._is_stopped = False
        self._tasks = Tasks(reported_as("a gossip stream"))
        self._refusals = RefusalLog(logging.getLogger("agent"), "Gossip connection refused")

    async def start(self) -> None:
        self._server = await asyncio.get_running_loop().create_server(accepting(self._accept), sock=self._socket)

    def _accept(self) -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(CHUNK), self._connected)

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._is_stopped:  # The connection was accepted just before the stop.
            writer.close()
        elif len(self._tasks) >= CONNECTIONS_MAX:
            limit_reached("gossip.streams", CONNECTIONS_MAX, "further connections are closed")
            writer.close()
        elif are_descriptors_short(writer.transport, from_agent=True):
            self._refusals.log(writer.transport, NO_DESCRIPTORS)
            writer.close()
        else:
            # A task that is cancelled before it has begun does not run its ``finally`` clause.
            self._tasks.start(self._run(reader, writer)).add_done_callback(lambda _: writer.close())

    async def _run(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await self._handle(reader, writer)
        finally:
            await close(writer)

    async def stop(self) -> None:
        self._is_stopped = True
        if self._server is None:
            self._socket.close()
            return
        self._server.close()
        await self._tasks.stop()
