"""Saves and restores the snapshots of remote datacenters.

Each operation has its own connection. The archive follows the request of a restore, or the reply to a save.
"""

import asyncio
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import suppress
from typing import Any

from pyconsul.api.cluster.snapshot import HEAD
from pyconsul.errors import RpcError, detached
from pyconsul.net.connection import OutboundProtocol, configure_socket
from pyconsul.net.frames import TLS_PROTOCOL
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo, with_warnings
from pyconsul.peer_errors import remote_error
from pyconsul.rpc.consul.methods.mappings import mode_fields
from pyconsul.rpc.consul.snapshots import RESTORE, SAVE
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import ValueReader, pack
from pyconsul.rpc.wire.router import GONE, WanRouter
from pyconsul.server.backend import ReadMode

SNAPSHOT_PROTOCOL = b"\x05"
REPLY_BYTES_MAX = 65_536
"""The limit for the reply that precedes an archive."""
CHUNK_BYTES = 64 * 1024
ALIVE_CHECK_SECONDS = 60.0
"""How often to check that the remote server is still alive in gossip, while waiting for its reply. There is no timeout,
because the wait grows with the size of the state. The remote server itself ends a restore that stalls."""


class _Connection(OutboundProtocol):
    """The client side of a snapshot connection, with a ``reader`` that applies backpressure.

    It handles TLS itself, because asyncio's TLS transport cannot half-close. ``server_name`` is the name that the
    server's certificate must have.
    """

    def __init__(self, context: ssl.SSLContext | None, server_name: str) -> None:
        self.reader = asyncio.StreamReader()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls: ssl.SSLObject | None = None
        if context is not None:
            self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name or None)
        self._transport: asyncio.Transport | None = None
        self._closed = False
        self._writable = asyncio.Event()
        self._ready = asyncio.Event()
        """Set when the TLS handshake has ended."""

    @property
    def closed(self) -> bool:
        return self._closed

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = configure_socket(transport)
        self.reader.set_transport(transport)
        self._writable.set()
        if self._tls is None:
            self._ready.set()
        else:
            self._transport.write(bytes([TLS_PROTOCOL]))
            self._read()

    def data_received(self, data: bytes) -> None:
        if self._tls is None:
            self.reader.feed_data(data)
        else:
            self._incoming.write(data)
            self._read()

    def _read(self) -> None:
        """Continues the handshake, or decrypts the received data."""
        assert self._tls is not None
        try:
            if not self._ready.is_set():
                self._tls.do_handshake()
                self._ready.set()
            while chunk := self._tls.read(CHUNK_BYTES):
                self.reader.feed_data(chunk)
            self.reader.feed_eof()
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLZeroReturnError:
            self.reader.feed_eof()
        except ssl.SSLError as error:
            self._end(error)
        self._flush()

    def _flush(self) -> None:
        if self._outgoing.pending and self._transport is not None:
            self._transport.write(self._outgoing.read())

    def eof_received(self) -> bool | None:
        self.reader.feed_eof()
        return None

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(exc)

    def _end(self, error: Exception | None) -> None:
        self._closed = True
        self._writable.set()
        self._ready.set()
        if error is None:
            self.reader.feed_eof()
        else:
            self.reader.set_exception(error)

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    async def write(self, data: bytes, *, is_last: bool = False) -> None:
        """Sends data once the connection is writable. With ``is_last``, it then half-closes; the reply can still be
        read.

        TLS's close_notify is sent in the same packet as the last data, because Consul reads nothing more after a
        request to save. If Consul closed its socket with unread bytes, the connection would be reset, and the end of
        the archive lost.
        """
        await self._ready.wait()
        await self._writable.wait()
        if self._closed or self._transport is None:
            return  # The caller gets the error when it reads the reply.
        if self._tls is None:
            self._transport.write(data)
            if is_last:
                self._transport.write_eof()
            return
        if data:
            self._tls.write(data)
        if is_last:
            with suppress(ssl.SSLWantReadError):  # the peer has not sent its close_notify yet
                self._tls.unwrap()
        self._flush()

    def close(self, reason: str = "") -> None:
        if self._transport is not None:
            self._transport.abort()
        if (error := self.reader.exception()) is not None:
            error.__traceback__ = None  # The traceback refers to the reader, which would make a reference cycle.


async def save(router: WanRouter, datacenter: str, secret: str, mode: ReadMode) -> Response:
    """Requests a snapshot of a remote datacenter, and returns a response that streams the archive with backpressure.

    Raises CallerError or RpcError.
    """
    request = {"Token": secret, "Op": SAVE, **mode_fields(mode)}
    connection, reply, rest = await _begin(router, datacenter, request, None)
    index = reply.get("Index")
    info = ResponseInfo(index) if isinstance(index, int) else NO_INFO
    return StreamedResponse(pieces=_chunks(connection, rest), head=HEAD, info=info)


async def restore(router: WanRouter, datacenter: str, secret: str, archive: AsyncIterator[bytes]) -> Response:
    """Replaces a remote datacenter's state with a snapshot archive. Raises CallerError or RpcError."""
    connection, reply, _ = await _begin(router, datacenter, {"Token": secret, "Op": RESTORE}, archive)
    connection.close()
    return Response(200, info=with_warnings(NO_INFO, Argument(reply).texts("Warnings")))


async def _begin(
    router: WanRouter, datacenter: str, request: dict[str, Any], archive: AsyncIterator[bytes] | None
) -> tuple[_Connection, dict[str, Any], bytes]:
    """Sends a snapshot request to a server of the datacenter, followed by the archive if there is one.

    Returns the connection, the server's reply, and any bytes already read beyond the reply.
    """
    server = router.servers(datacenter).current
    assert server is not None
    connection = await router.reach(server, _Connection)
    try:
        await connection.write(SNAPSHOT_PROTOCOL + pack({**request, "Datacenter": datacenter}), is_last=archive is None)
        if archive is not None:
            async for chunk in archive:
                await connection.write(chunk)
            await connection.write(b"", is_last=True)
        reply, rest = await _read_reply(connection, lambda: router.is_alive(server))
    except (OSError, TimeoutError) as error:
        connection.close()
        router.move_on(server)
        raise RpcError(f"snapshot of datacenter {datacenter}: {str(error) or 'no answer'}", sent=True) from error
    except BaseException:
        connection.close()
        raise
    if reply.get("Error"):
        connection.close()
        refusal = remote_error(str(reply["Error"]))
        if refusal.status != 403:
            router.move_on(server)
        raise detached(refusal)
    return connection, reply, rest


async def _read_reply(connection: _Connection, is_alive: Callable[[], bool]) -> tuple[dict[str, Any], bytes]:
    reader = ValueReader(REPLY_BYTES_MAX)
    while not reader.is_complete():
        try:
            async with asyncio.timeout(ALIVE_CHECK_SECONDS) as wait:
                chunk = await connection.reader.read(CHUNK_BYTES)
        except TimeoutError:
            if not wait.expired():  # The timeout came from TCP, not from `wait`.
                raise
            if not is_alive():
                raise TimeoutError(GONE) from None
            continue
        if not chunk:
            raise ConnectionResetError("the server closed the connection")
        reader.feed(chunk)
    (reply,) = reader.take()
    return reply if isinstance(reply, dict) else {}, reader.rest()


async def _chunks(connection: _Connection, first: bytes) -> AsyncGenerator[bytes]:
    try:
        chunk = first or await connection.reader.read(CHUNK_BYTES)
        while chunk:
            yield chunk
            chunk = await connection.reader.read(CHUNK_BYTES)
    finally:
        connection.close()
