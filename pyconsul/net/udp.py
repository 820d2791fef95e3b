"""A UDP socket for gossip. Received datagrams are passed to a callback."""

import asyncio
import contextlib
import errno
import ipaddress
import socket
from collections.abc import Callable
from typing import Any

Receive = Callable[[bytes, tuple[bytes, int]], None]

RECEIVE_BUFFER = 2 * 1024 * 1024
RECEIVE_BUFFER_MIN = 64 * 1024
# Socket errors that concern only one destination or a full queue. They count as packet loss, which gossip handles by
# retransmitting.
LOSSES = {
    errno.EAGAIN,
    errno.ENOBUFS,
    errno.ECONNREFUSED,
    errno.EHOSTUNREACH,
    errno.ENETUNREACH,
    errno.EHOSTDOWN,
    errno.EPERM,
    errno.EMSGSIZE,
    errno.EINVAL,
    errno.EACCES,
    errno.EAFNOSUPPORT,
}


def bind_udp(host: str, port: int, *, one_family: bool = False) -> socket.socket:
    """Returns a non-blocking UDP socket bound to ``host:port``. Raises OSError on failure.

    Its receive buffer is as close to ``RECEIVE_BUFFER`` as the system allows. The host "::" is dual-stack, unless
    ``one_family`` is set.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_DGRAM)
    try:
        sock.setblocking(False)
        size = RECEIVE_BUFFER
        while size >= RECEIVE_BUFFER_MIN:
            with contextlib.suppress(OSError):  # If the system refuses this size, try half of it.
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)
                break
            size //= 2
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, one_family)
        sock.bind((host, port))
    except BaseException:
        sock.close()
        raise
    return sock


class _Protocol(asyncio.DatagramProtocol):
    def __init__(self, receive: Receive, lost: Callable[[OSError], None]) -> None:
        self._receive = receive
        self._lost = lost

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        self._receive(data, (ipaddress.ip_address(addr[0].partition("%")[0]).packed, addr[1]))

    def error_received(self, exc: Exception) -> None:
        # An earlier datagram bounced (ICMP), or could not be sent; the failure detector notices that itself.
        if isinstance(exc, OSError) and exc.errno not in LOSSES:
            self._lost(exc)


class UdpEndpoint:
    """Sends and receives gossip datagrams on a bound UDP socket."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._mapped = sock.family == socket.AF_INET6
        self._transport: asyncio.DatagramTransport | None = None

    async def start(self, receive: Receive, lost: Callable[[OSError], None]) -> None:
        """Starts passing datagrams to ``receive``. Socket errors other than packet loss are passed to ``lost``."""
        loop = asyncio.get_running_loop()
        self._transport, _ = await loop.create_datagram_endpoint(lambda: _Protocol(receive, lost), sock=self._socket)

    def send(self, data: bytes, host: str, port: int) -> None:
        """Sends a datagram without waiting or raising. A datagram that cannot be sent is dropped."""
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        if self._mapped and ":" not in host:
            host = "::ffff:" + host
        elif not self._mapped and ":" in host:
            return  # an IPv6 member of an IPv4 pool cannot be reached
        transport.sendto(data, (host, port))

    def close(self) -> None:
        if self._transport is None:
            self._socket.close()
        else:
            self._transport.close()
