"""Snapshots of other datacenters: a connection for each, on which the archive follows what is asked."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import suppress
from typing import Any

from pyconsul.api.cluster.snapshot import HEAD
from pyconsul.errors import RpcError
from pyconsul.net.connection import Dialled, prepared
from pyconsul.net.frames import TLS_PROTOCOL
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.rpc.consul.snapshots import RESTORE, SAVE
from pyconsul.rpc.wire.calls import ValueReader, pack
from pyconsul.rpc.wire.client import refusal
from pyconsul.rpc.wire.router import Neighbours

FIRST = b"\x05"
TOLD_BYTES_MAX = 65_536
"""What the server says before an archive may be so long."""
PIECE_BYTES = 64 * 1024
ANSWER_SECONDS = 60.0
"""For the first word: with a large state, that takes its time."""


class _Connection(Dialled):
    """The dialling end, with a reader that holds the other side up while nobody takes what came.

    TLS is its own, because asyncio's cannot end one half. ``server_name``: for which the certificate has to be.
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
        """The handshake is over."""

    @property
    def closed(self) -> bool:
        return self._closed

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = prepared(transport)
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
        """Goes on with the handshake, or decrypts what is there."""
        assert self._tls is not None
        try:
            if not self._ready.is_set():
                self._tls.do_handshake()
                self._ready.set()
            while piece := self._tls.read(PIECE_BYTES):
                self.reader.feed_data(piece)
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

    async def write(self, data: bytes) -> None:
        await self._ready.wait()
        await self._writable.wait()
        if self._closed or self._transport is None:
            return  # the reader tells why
        if self._tls is None:
            self._transport.write(data)
        else:
            self._tls.write(data)
            self._flush()

    def write_eof(self) -> None:
        """Nothing more is written; the answer is still to come."""
        if self._closed or self._transport is None:
            return
        if self._tls is None:
            self._transport.write_eof()
            return
        with suppress(ssl.SSLWantReadError):  # the other side has not ended its half
            self._tls.unwrap()
        self._flush()

    def close(self, reason: str = "") -> None:
        if self._transport is not None:
            self._transport.abort()


async def save(neighbours: Neighbours, datacenter: str, secret: str, stale: bool) -> Response:
    """The archive, as fast as it is read. Raises CallerError or RpcError."""
    request = {"Token": secret, "AllowStale": stale, "Op": SAVE}
    connection, told, rest = await _begin(neighbours, datacenter, request, None)
    index = told.get("Index")
    head = b"X-Consul-Index: %d\r\n" % index if isinstance(index, int) else b""
    return StreamedResponse(pieces=_pieces(connection, rest), head=HEAD + head)


async def restore(neighbours: Neighbours, datacenter: str, secret: str, archive: AsyncIterator[bytes]) -> Response:
    """Replaces the state there. Raises CallerError or RpcError."""
    connection, _, _ = await _begin(neighbours, datacenter, {"Token": secret, "Op": RESTORE}, archive)
    connection.close()
    return Response(200)


async def _begin(
    neighbours: Neighbours, datacenter: str, request: dict[str, Any], archive: AsyncIterator[bytes] | None
) -> tuple[_Connection, dict[str, Any], bytes]:
    """The connection, the server's answer, and what came behind that."""
    server = neighbours.servers(datacenter).current
    assert server is not None
    connection = await neighbours.reach(server, _Connection)
    try:
        await connection.write(FIRST + pack({**request, "Datacenter": datacenter}))
        if archive is not None:
            async for piece in archive:
                await connection.write(piece)
        connection.write_eof()
        told, rest = await _told(connection)
    except (OSError, TimeoutError) as error:
        connection.close()
        raise RpcError(f"snapshot of datacenter {datacenter}: {error or 'no answer'}", sent=True) from error
    except BaseException:
        connection.close()
        raise
    if told.get("Error"):
        connection.close()
        raise refusal(str(told["Error"]))
    return connection, told, rest


async def _told(connection: _Connection) -> tuple[dict[str, Any], bytes]:
    reader = ValueReader(TOLD_BYTES_MAX)
    async with asyncio.timeout(ANSWER_SECONDS):
        while not reader.is_complete():
            piece = await connection.reader.read(PIECE_BYTES)
            if not piece:
                raise ConnectionResetError("the server closed the connection")
            reader.feed(piece)
    (told,) = reader.take()
    return told if isinstance(told, dict) else {}, reader.rest()


async def _pieces(connection: _Connection, first: bytes) -> AsyncGenerator[bytes, None]:
    try:
        piece = first or await connection.reader.read(PIECE_BYTES)
        while piece:
            yield piece
            piece = await connection.reader.read(PIECE_BYTES)
    finally:
        connection.close()
