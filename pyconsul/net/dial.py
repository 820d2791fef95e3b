"""Connects to a server port, with error messages like Consul's."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import socket
import ssl
from collections.abc import Callable

from pyconsul.codec.host_port import split_host_port
from pyconsul.errors import RpcError
from pyconsul.net.connection import FrameConnection, OutboundProtocol
from pyconsul.net.frames import TLS_PROTOCOL
from pyconsul.net.resolver import try_addresses
from pyconsul.net.source_address import SourceAddress
from pyconsul.system.failures import error_for_caller

DIAL_SECONDS_MAX = 5.0


def dial_error_text(address: str, error: BaseException) -> str:
    """``dial tcp A:8300: connect: connection refused`` and the like."""
    if isinstance(error, TimeoutError):
        return f"dial tcp {address}: i/o timeout"
    if isinstance(error, OSError):
        # asyncio joins the texts of several attempts, so use errno where it is the operating system's.
        own = isinstance(error, ssl.SSLError | socket.gaierror) or not error.errno
        name = (error.strerror or str(error)) if own else os.strerror(error.errno or 0).lower()
        if error.errno == errno.ENETUNREACH:
            name = "network is unreachable"
        return f"dial tcp {address}: connect: {name}"
    return f"dial tcp {address}: {error}"


def dial_failure(address: str, error: Exception) -> RpcError:
    """The error for the calls that wait for a connection, whatever was raised. An unexpected exception is logged."""
    if isinstance(error, RpcError):
        return error
    return RpcError(f"failed to get conn: {error_for_caller(f'dialing {address}', error)}", sent=False)


class Dialer:
    """How an agent connects to server ports: with TLS if ``context`` is set.

    ``server_name``: the name that certificates must have, if the context verifies host names.
    """

    def __init__(self) -> None:
        self.context: ssl.SSLContext | None = None
        self.server_name = ""
        self._source: SourceAddress | None = None

    def bind(self, address: str, logger: logging.Logger) -> None:
        """Connections come from this address, unless it is a wildcard. It is the bound one: the advertised one may
        belong to a NAT.
        """
        self._source = None if address in ("", "0.0.0.0", "::") else SourceAddress(address, logger)

    async def dial(
        self,
        address: str,
        protocol_byte: int,
        on_frames: Callable[[FrameConnection, list[bytes]], None],
        on_close: Callable[[FrameConnection, str], None],
    ) -> FrameConnection:
        """A connection to ``host:port`` that has sent its protocol byte. Raises RpcError (not sent)."""
        connection = FrameConnection(on_frames, on_close, bytes([protocol_byte]))
        await self.reach(address, connection, self.server_name)
        return connection

    async def reach(self, address: str, connection: OutboundProtocol, server_name: str, own_tls: bool = False) -> None:
        """Connects ``connection`` to ``host:port``, whose certificate is for ``server_name``. Raises RpcError (not
        sent).

        ``own_tls``: the connection starts TLS itself.
        """
        try:
            async with asyncio.timeout(DIAL_SECONDS_MAX):
                await self._connect(address, connection, None if own_tls else self.context, server_name)
        except BaseException as error:
            connection.close()  # it may have connected just as its owner was cancelled
            if isinstance(error, OSError | TimeoutError):
                raise RpcError(f"failed to get conn: {dial_error_text(address, error)}", sent=False) from error
            raise
        if connection.closed:
            raise RpcError(f"failed to get conn: {address} closed the connection", sent=False)

    async def _connect(
        self, address: str, connection: OutboundProtocol, context: ssl.SSLContext | None, server_name: str
    ) -> None:
        loop = asyncio.get_running_loop()
        host, port = split_host_port(address)

        async def connect(ip: str) -> asyncio.Transport:
            if self._source is not None:
                return await self._source.connect(ip, port)
            return (await loop.create_connection(asyncio.Protocol, ip, port))[0]

        plain = await try_addresses(host, connect)
        try:
            if plain.is_closing():
                raise ConnectionResetError(errno.ECONNRESET, "closed before the first byte")
            if context is None:
                plain.set_protocol(connection)
                connection.connection_made(plain)
                return
            # Bypass the transport: if it found out later that this cannot be sent, it would close during start_tls.
            os.write(plain.get_extra_info("socket").fileno(), bytes([TLS_PROTOCOL]))
            secure = await loop.start_tls(plain, connection, context, server_hostname=server_name or None)
        except BaseException:
            plain.abort()
            raise
        if secure is None:
            raise ConnectionResetError(errno.ECONNRESET, "closed during the TLS handshake")
        connection.below_tls = plain
        connection.connection_made(secure)
