"""Resolves ``host:port`` and opens TCP connections."""

import asyncio
import os
import socket
from contextlib import suppress
from itertools import zip_longest
from typing import Any

from pyconsul.codec.host_port import partition_address
from pyconsul.codec.url import ascii_host
from pyconsul.errors import DecodeError
from pyconsul.net.outbound.stream import OutboundStream
from pyconsul.net.resolver import Target, look_up
from pyconsul.system.oserrors import errno_text
from pyconsul.system.windows import IS_WINDOWS

NEXT_ADDRESS_SECONDS = 0.3
"""How long to wait for a connection attempt before also trying the host's next address (Happy Eyeballs, RFC 8305)."""

KNOWN_PORTS = {
    "tcp": {
        "ftp": 21, "ssh": 22, "telnet": 23, "smtp": 25, "gopher": 70, "http": 80, "pop3": 110, "imap2": 143,
        "imap3": 220, "https": 443, "submissions": 465, "ftps": 990, "imaps": 993, "pop3s": 995,
    },
    "udp": {"domain": 53},
}  # fmt: skip
"""The port numbers of the service names that Consul knows even without ``/etc/services``."""


def dial_target(address: str, network: str = "tcp") -> tuple[str, int]:
    """Splits ``host:port`` into a host and a port number. Raises OSError if the address is invalid.

    An empty host means loopback, and the port may be a service name such as ``http``.
    """
    host, port = partition_address(address)
    failed = f"dial {network}: address {address}"
    if "://" in address:
        raise OSError(f"{failed}: expected host:port, not a URL")
    if port is None and ":" in address and not address.endswith("]"):
        raise OSError(f"{failed}: too many colons in address: an IPv6 address needs brackets")
    if port is None:
        raise OSError(f"{failed}: missing port in address")
    digits = port.lstrip().removeprefix("+") or "0"
    if digits.isascii() and digits.isdecimal():
        if len(digits.lstrip("0")) > 5 or int(digits) > 65_535:
            raise OSError(f"{failed}: invalid port")
        return host or "127.0.0.1", int(digits)
    try:
        number = KNOWN_PORTS[network].get(port.lower()) or socket.getservbyname(port.lower(), network)
    except (OSError, ValueError) as error:
        raise OSError(f"dial {network}: lookup {network}/{port}: unknown port") from error
    return host or "127.0.0.1", number


async def resolve(address: str, network: str = "tcp") -> list[Target]:
    """Resolves ``host:port`` to socket addresses. Raises OSError on failure.

    The addresses keep the resolver's order, except that IPv4 and IPv6 alternate.
    """
    host, port = dial_target(address, network)
    try:
        targets = await look_up(ascii_host(host), port)
    # A malformed name, such as one with an empty label, raises ValueError.
    except (OSError, ValueError, DecodeError) as error:
        is_unknown = not isinstance(error, OSError) or error.errno == socket.EAI_NONAME
        why = "no such host" if is_unknown else str(error.args[-1]).lower()
        raise OSError(f"dial {network}: lookup {host}: {why}") from error
    if host == "::":  # a service that reports this address may listen on IPv4 only
        targets.append((socket.AF_INET, ("127.0.0.1", port)))
    first = [each for each in targets if each[0] == targets[0][0]]
    others = [each for each in targets if each[0] != targets[0][0]]
    return [each for pair in zip_longest(first, others) for each in pair if each is not None]


async def dial(address: str) -> OutboundStream:
    """Opens a stream to ``host:port`` (see ``dial_socket``). Raises OSError on failure."""
    connection = await dial_socket(address)
    transport, stream = await asyncio.get_running_loop().create_connection(OutboundStream, sock=connection)
    stream.transports.append(transport)
    return stream


async def dial_socket(address: str) -> socket.socket:
    """Connects to ``host:port``, using whichever of the host's addresses accepts first. Raises OSError if all fail."""
    targets = await resolve(address)
    result = await (_attempt(*targets[0]) if len(targets) == 1 else _race(targets))
    if isinstance(result, OSError):
        raise OSError(f"dial tcp {address}: connect: {errno_text(result)}")
    return result


async def _race(targets: list[Target]) -> socket.socket | OSError:
    """Starts staggered attempts to connect, and returns the first connection, or the first attempt's error."""
    attempts: list[asyncio.Task[socket.socket | OSError]] = []
    chosen = None
    try:
        while chosen is None:
            if targets:
                attempts.append(asyncio.create_task(_attempt(*targets.pop(0))))
            if running := [each for each in attempts if not each.done()]:
                pause = NEXT_ADDRESS_SECONDS if targets else None
                await asyncio.wait(running, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
            results = [each.result() for each in attempts if each.done()]
            chosen = next((each for each in results if isinstance(each, socket.socket)), None)
            if not targets and chosen is None and len(results) == len(attempts) and isinstance(results[0], OSError):
                return results[0]
    finally:
        for each in attempts:
            if not each.cancel() and isinstance(spare := each.result(), socket.socket) and spare is not chosen:
                spare.close()
    return chosen


async def _attempt(family: socket.AddressFamily, target: tuple[Any, ...]) -> socket.socket | OSError:
    try:
        connection = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        try:
            connection.setblocking(False)
            await _connect(connection, target)
        except BaseException:
            connection.close()
            raise
    except OSError as error:
        return error
    return connection


async def _connect(connection: socket.socket, target: tuple[Any, ...]) -> None:
    """Connects a non-blocking socket to a resolved address.

    This avoids uvloop's ``sock_connect``, which resolves the address again and loses its IPv6 zone.
    """
    # The event loop on Windows has no `add_writer`. pyconsul's test server runs health checks on Windows too.
    if IS_WINDOWS:
        await asyncio.get_running_loop().sock_connect(connection, target)
        return
    with suppress(BlockingIOError):
        connection.connect(target)
    with suppress(OSError):
        connection.getpeername()  # This succeeds if the connection is already open, as is usual on the same host.
        return
    loop, is_over = asyncio.get_running_loop(), asyncio.Event()
    loop.add_writer(connection.fileno(), is_over.set)
    try:
        await is_over.wait()
    finally:
        loop.remove_writer(connection.fileno())
    if number := connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        raise OSError(number, os.strerror(number))
