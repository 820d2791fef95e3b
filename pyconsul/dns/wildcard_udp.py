"""UDP on a wildcard address: answers are sent from the address that the question was sent to (``IP_PKTINFO``).

The kernel would choose the source address by its routes, and resolvers drop such answers.
"""

import asyncio
import socket
import sys
from functools import lru_cache
from typing import Any

ANY = ("0.0.0.0", "::")
IS_SUPPORTED = sys.platform == "linux"
READS_MAX = 32
"""Datagrams read per iteration of the event loop, as many as uvloop reads from other sockets."""
QUESTION_MAX = 65_535
IP_PKTINFO = 8
"""The number of this socket option in Linux's headers. Python's ``socket`` module has no constant for it."""
INFO_SPACE = socket.CMSG_SPACE(20) if IS_SUPPORTED else 0

Control = tuple[int, int, bytes]
"""Ancillary data of a datagram: level, type and value."""


class WildcardTransport(asyncio.DatagramTransport):
    """A UDP transport for a socket bound to ``0.0.0.0`` or ``::``, which replies from the address that was queried.

    The address tuples that ``protocol`` receives carry the local address as an extra last element, and are meant only
    for this transport's ``sendto``. Responses that cannot be sent at once are dropped, as UDP allows.
    """

    def __init__(self, sock: socket.socket, protocol: asyncio.DatagramProtocol) -> None:
        super().__init__()
        self._socket = sock
        self._protocol = protocol
        self._loop = asyncio.get_running_loop()
        if sock.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        else:
            sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        protocol.connection_made(self)
        self._loop.add_reader(sock, self._read)

    def _read(self) -> None:
        for _ in range(READS_MAX):
            try:
                data, [received], _, client = self._socket.recvmsg(QUESTION_MAX, INFO_SPACE)
            except OSError:  # nothing more to read
                return
            self._protocol.datagram_received(data, (*client, _source(received)))

    def sendto(self, data: Any, addr: Any = None) -> None:
        try:
            self._socket.sendmsg((data,), addr[-1], 0, addr[:-1])
        except OSError:
            return

    def is_closing(self) -> bool:
        return self._socket.fileno() < 0

    def close(self) -> None:
        if not self.is_closing():
            self._loop.remove_reader(self._socket)
            self._socket.close()


@lru_cache
def _source(received: Control) -> tuple[Control]:
    """Converts a query's packet info into the ancillary data that sets the source address of the response.

    The kernel is left to choose the interface, except for a link-local address, which several interfaces may have.
    """
    level, kind, info = received
    # IPv4 packet info holds the interface, the local address and the destination address. Only the local address is
    # kept, because the destination may be a broadcast address.
    if level == socket.IPPROTO_IP:
        info = bytes(4) + info[4:8] + bytes(4)
    elif not info.startswith(b"\xfe\x80"):
        info = info[:16] + bytes(4)
    return ((level, kind, info),)
