"""Opens a connection: directly or through a proxy, with or without TLS."""

import asyncio
import logging
import socket
import sys
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing
from functools import cache
from ipaddress import ip_address

from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.url import Url, parse_url
from pyconsul.errors import DecodeError
from pyconsul.net.outbound.addresses import dial, dial_target
from pyconsul.net.outbound.http1 import ResponseReader, encode_head
from pyconsul.net.outbound.message import Headers
from pyconsul.net.outbound.stream import OutboundStream
from pyconsul.net.outbound.tls import ONLY_HTTP1, Tls, secure
from pyconsul.net.proxy import names_proxy, proxy_for
from pyconsul.system.log import pairs
from pyconsul.system.oserrors import errno_text

log = logging.getLogger("agent")

SOCKS = ("socks5", "socks5h")
SOCKS_NO_LOGIN, SOCKS_PASSWORD = 0, 2
SOCKS_IPV4, SOCKS_NAME, SOCKS_IPV6 = 1, 3, 4
SOCKS_ERRORS = {
    1: "general SOCKS server failure", 2: "connection not allowed by ruleset", 3: "network unreachable",
    4: "host unreachable", 5: "connection refused", 6: "TTL expired",
}  # fmt: skip


def proxy_of(scheme: str, address: str, given: str | None = None) -> Url | None:
    """Returns the proxy through which to reach ``host:port``, or None for a direct connection.

    ``given`` overrides the environment's proxy variables: it is a proxy URL, or "" for no proxy. Raises OSError if
    there is a proxy, and its URL or the address is invalid.
    """
    if given is None and not names_proxy(scheme):
        return None
    host, port = dial_target(address)
    source = f"{scheme.upper()}_PROXY" if given is None else "the configured proxy"
    try:
        text = proxy_for(f"{scheme}://{join_host_port(host, port)}") if given is None else given
        proxy = parse_url(text, schemes=("http", "https", *SOCKS)) if text else None
    except (DecodeError, ValueError) as error:
        raise OSError(f"cannot use {source} for {address}: {error}") from error
    if proxy is not None and given is None:
        _warn_once(source, proxy.address)
    return proxy


@cache
def _warn_once(variable: str, proxy: str) -> None:
    """Warns, once per variable and proxy, that an environment variable routes outgoing requests through a proxy.

    The variable is often meant for other programs, and a refusal by the proxy looks like a failure of the service.
    """
    log.warning(
        "Checks, watch handlers and logins go through a proxy: list in NO_PROXY the hosts to reach directly",
        extra=pairs(variable=variable, proxy=proxy),
    )


def basic_authorization(header: str, url: Url) -> Headers:
    """Returns a Basic authentication header with the URL's user and password, or an empty list if it has none."""
    credentials = url.credentials
    return [(header, f"Basic {b64encode(b':'.join(credentials)).decode()}")] if credentials else []


async def open_stream(address: str, tls: Tls | None = None, proxy: Url | None = None) -> OutboundStream:
    """Opens a connection to ``host:port``, tunneled through ``proxy`` if there is one. Raises OSError on failure."""
    if proxy is None and tls is None:
        return await dial(address)
    host, port = dial_target(address)
    with ExitStack() as on_failure:
        stream = await (dial(address) if proxy is None else dial_proxy(proxy, tls or Tls()))
        on_failure.callback(stream.close)
        if proxy is not None:
            try:
                await (_socks if proxy.scheme in SOCKS else _connect)(stream, proxy, host, port)
            except (OSError, DecodeError) as error:
                raise ConnectionError(f"proxy {proxy.address}: {error}") from error
        if tls is not None:
            await secure(stream, host, tls)
        on_failure.pop_all()
    return stream


@asynccontextmanager
async def connected(address: str, tls: Tls | None = None, proxy: Url | None = None) -> AsyncIterator[OutboundStream]:
    """Opens a connection as ``open_stream`` does, and closes it at the end of the block."""
    with closing(await open_stream(address, tls, proxy)) as stream:
        yield stream


@asynccontextmanager
async def connected_to_unix_socket(path: str, tls: Tls | None = None) -> AsyncIterator[OutboundStream]:
    """Opens a connection to a Unix socket. TLS uses the host name ``localhost``. Raises OSError on failure.

    On Linux, ``@name`` is an abstract socket, as in Go.
    """
    loop = asyncio.get_running_loop()
    try:
        if path.startswith("@") and sys.platform == "linux":
            transport, stream = await loop.create_unix_connection(OutboundStream, sock=_dial_abstract(path[1:]))
        else:
            transport, stream = await loop.create_unix_connection(OutboundStream, path)
    except OSError as error:
        raise OSError(f"dial unix {path}: connect: {errno_text(error)}") from error
    except (NotImplementedError, ValueError) as error:  # on Windows, or for a path with a null byte
        raise OSError(f"dial unix {path}: connect: invalid argument") from error
    stream.transports.append(transport)
    with closing(stream):
        if tls is not None:
            await secure(stream, "localhost", tls)
        yield stream


def _dial_abstract(name: str) -> socket.socket:
    """Connects to an abstract Unix socket, which uvloop cannot do by itself. Raises OSError on failure.

    It never waits: a non-blocking connection to a Unix socket succeeds or fails at once.
    """
    with ExitStack() as on_failure:
        connection = on_failure.enter_context(socket.socket(socket.AF_UNIX))
        connection.setblocking(False)
        connection.connect(f"\0{name}")
        on_failure.pop_all()
    return connection


async def dial_proxy(proxy: Url, tls: Tls) -> OutboundStream:
    """Connects to the proxy itself, using ``tls`` if its URL has the scheme https. Raises OSError on failure."""
    try:
        with ExitStack() as on_failure:
            stream = on_failure.enter_context(closing(await dial(proxy.address)))
            if proxy.scheme == "https":
                await secure(stream, proxy.host, tls._replace(protocols=ONLY_HTTP1))
            on_failure.pop_all()
    except OSError as error:
        raise ConnectionError(f"proxyconnect tcp: {error}") from error
    return stream


async def _connect(stream: OutboundStream, proxy: Url, host: str, port: int) -> None:
    """Asks an HTTP proxy for a tunnel."""
    address = join_host_port(host, port)
    stream.write(
        encode_head("CONNECT", address, [("Host", address), *basic_authorization("Proxy-Authorization", proxy)])
    )
    # Read one byte at a time, because whatever follows the response headers belongs to the tunnel.
    head = await ResponseReader(lambda: stream.read(1)).head()
    if head.code != 200:
        raise ConnectionError(head.status)


async def _socks(stream: OutboundStream, proxy: Url, host: str, port: int) -> None:
    """Asks a SOCKS5 proxy for a tunnel (RFC 1928, 1929)."""
    credentials = proxy.credentials
    stream.write(b"\x05" + _counted(bytes([SOCKS_NO_LOGIN, SOCKS_PASSWORD] if credentials else [SOCKS_NO_LOGIN])))
    version, method = await _exactly(stream, 2)
    if version != 5:
        raise ConnectionError("it does not speak SOCKS5")
    if method == SOCKS_PASSWORD and credentials:
        stream.write(b"\x01" + b"".join(map(_counted, credentials)))
        if (await _exactly(stream, 2))[1]:
            raise ConnectionError("username/password authentication failed")
    elif method != SOCKS_NO_LOGIN:
        raise ConnectionError("no acceptable authentication methods")
    try:
        packed = ip_address(host).packed
        target = bytes([SOCKS_IPV4 if len(packed) == 4 else SOCKS_IPV6]) + packed
    except ValueError:
        target = bytes([SOCKS_NAME]) + _counted(host.encode())
    stream.write(b"\x05\x01\x00" + target + port.to_bytes(2))
    _, code, _, kind = await _exactly(stream, 4)
    if code:
        raise ConnectionError(SOCKS_ERRORS.get(code, f"SOCKS error {code}"))
    length = {SOCKS_IPV4: 4, SOCKS_IPV6: 16}.get(kind) or (await _exactly(stream, 1))[0]
    await _exactly(stream, length + 2)  # the proxy's own address and port


def _counted(data: bytes) -> bytes:
    if len(data) > 255:
        raise ConnectionError("SOCKS5 allows names and passwords of 255 bytes at most")
    return bytes([len(data)]) + data


async def _exactly(stream: OutboundStream, count: int) -> bytes:
    data = b""
    while len(data) < count:
        piece = await stream.read(count - len(data))
        if not piece:
            raise ConnectionError("unexpected EOF")
        data += piece
    return data
