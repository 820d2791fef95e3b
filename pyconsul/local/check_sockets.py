"""TCP and UDP checks: whether anything listens at the address."""

from __future__ import annotations

import asyncio
import contextlib
import socket

from pyconsul.codec.host_port import split_host_port
from pyconsul.local.definitions import CheckDefinition, Result
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.net.dial import dial_error_text

CLOSE_SECONDS = 1.0


def address_of(text: str) -> tuple[str, int]:
    """Host and port; the default host is loopback. Raises OSError for an invalid address."""
    try:
        host, port = split_host_port(text)
        host.encode("idna")
    except UnicodeError as error:  # such as an empty label
        raise OSError("no such host") from error
    except ValueError:
        port = -1
    if not 0 <= port <= 65_535:
        raise OSError("missing port in address, or a bad one")
    return host or "127.0.0.1", port


async def run_tcp(definition: CheckDefinition, timeout_s: float) -> Result:
    address = definition.tcp
    try:
        async with asyncio.timeout(timeout_s):
            _, writer = await asyncio.open_connection(*address_of(address))
    except OSError as error:
        return CRITICAL, dial_error_text(address, error)
    await close(writer)
    return PASSING, f"TCP connect {address}: Success"


async def close(writer: asyncio.StreamWriter) -> None:
    """Closes a connection, ignoring errors."""
    writer.close()
    with contextlib.suppress(OSError, TimeoutError):
        async with asyncio.timeout(CLOSE_SECONDS):
            await writer.wait_closed()


async def run_udp(definition: CheckDefinition, timeout_s: float) -> Result:
    """Sends an empty datagram. A response passes and so does a timeout; only an error, such as a refusal, is
    critical.
    """
    address, loop = definition.udp, asyncio.get_running_loop()
    try:
        host, port = address_of(address)
        async with asyncio.timeout(timeout_s):
            found = await loop.getaddrinfo(host, port, type=socket.SOCK_DGRAM)
            family, kind, protocol, _, target = found[0]
            with socket.socket(family, kind, protocol) as probe:
                probe.setblocking(False)
                probe.connect(target)
                probe.send(b"")
                await loop.sock_recv(probe, 1)
    except TimeoutError:
        pass
    except OSError as error:
        return CRITICAL, dial_error_text(address, error).replace("dial tcp", "dial udp", 1)
    return PASSING, f"UDP connect {address}: Success"
