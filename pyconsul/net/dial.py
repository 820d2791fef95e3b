"""Connects to a server port, with error messages like Consul's."""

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
from pyconsul.net.tls_rules import REDIAL_SECONDS, TlsRules
from pyconsul.system.failures import error_for_caller

DIAL_SECONDS_MAX = 5.0


def dial_error_text(address: str, error: BaseException) -> str:
    """Formats a connection error as Go does, such as ``dial tcp A:8300: connect: connection refused``."""
    if isinstance(error, TimeoutError):
        return f"dial tcp {address}: i/o timeout"
    if isinstance(error, OSError):
        # asyncio may join the messages of several attempts, so derive the message from errno instead. That works only
        # for the operating system's error numbers, not for those of TLS or the resolver.
        own = isinstance(error, ssl.SSLError | socket.gaierror) or not error.errno
        name = (error.strerror or str(error)) if own else os.strerror(error.errno or 0).lower()
        if error.errno == errno.ENETUNREACH:
            name = "network is unreachable"
        return f"dial tcp {address}: connect: {name}"
    return f"dial tcp {address}: {error}"


def dial_failure(address: str, error: Exception) -> RpcError:
    """Converts any exception from dialing into the RpcError for the waiting calls. Logs unexpected exceptions."""
    if isinstance(error, RpcError):
        return error
    return RpcError(f"failed to get conn: {error_for_caller(f'dialing {address}', error)}", sent=False)


class Dialer:
    """Opens an agent's connections to server ports, with TLS if ``context`` is set.

    ``server_name`` is the name that a server's certificate must have, if the context verifies host names.
    """

    def __init__(self) -> None:
        self.context: ssl.SSLContext | None = None
        self.server_name = ""
        self._source: SourceAddress | None = None
        self._sessions: dict[asyncio.Transport, ssl.SSLObject] = {}
        """The TLS session of each connection, by its socket's transport. Closed ones are dropped at the next dial."""

    def bind(self, address: str, logger: logging.Logger) -> None:
        """Sets the source address of outgoing connections, unless ``address`` is a wildcard.

        Pass the agent's bind address rather than its advertised address, which may belong to a NAT.
        """
        self._source = None if address in ("", "0.0.0.0", "::") else SourceAddress(address, logger)

    def close_refused_soon(self) -> bool:
        """Returns whether ``context`` would refuse an open TLS connection. If so, the caller should redial.

        Such connections are closed after ``REDIAL_SECONDS``, even if calls still use them.
        """
        if not self._refused():
            return False
        asyncio.get_running_loop().call_later(REDIAL_SECONDS, self._close_refused)
        return True

    def _close_refused(self) -> None:
        for transport in self._refused():
            transport.abort()

    def _refused(self) -> list[asyncio.Transport]:
        if self.context is None:
            return []
        rules = TlsRules(self.context)
        return [each for each, session in self._sessions.items() if not (each.is_closing() or rules.allow(session))]

    async def dial(
        self,
        address: str,
        protocol_byte: int,
        on_frames: Callable[[FrameConnection, list[bytes]], None],
        on_close: Callable[[FrameConnection, str], None],
    ) -> FrameConnection:
        """Opens a framed connection to ``host:port`` and sends the protocol byte.

        Raises RpcError with ``sent=False`` on failure.
        """
        connection = FrameConnection(on_frames, on_close, bytes([protocol_byte]))
        await self.reach(address, connection, self.server_name)
        return connection

    async def reach(self, address: str, connection: OutboundProtocol, server_name: str, own_tls: bool = False) -> None:
        """Connects the protocol object ``connection`` to the server at ``host:port``.

        ``server_name`` is the name expected in the server's certificate. With ``own_tls``, starting TLS is left to
        ``connection``. Raises RpcError with ``sent=False`` on failure.
        """
        try:
            async with asyncio.timeout(DIAL_SECONDS_MAX):
                await self._connect(address, connection, None if own_tls else self.context, server_name)
        except BaseException as error:
            connection.close()  # The connection may have been established just as this task was cancelled.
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
            # Write the protocol byte directly to the socket, so that a failure raises here. The transport might notice
            # the failure later, and close in the middle of `start_tls`.
            os.write(plain.get_extra_info("socket").fileno(), bytes([TLS_PROTOCOL]))
            secure = await loop.start_tls(plain, connection, context, server_hostname=server_name or None)
        except BaseException:
            plain.abort()
            raise
        if secure is None:
            raise ConnectionResetError(errno.ECONNRESET, "closed during the TLS handshake")
        self._sessions = {each: session for each, session in self._sessions.items() if not each.is_closing()}
        self._sessions[plain] = secure.get_extra_info("ssl_object")
        connection.below_tls = plain
        connection.connection_made(secure)
