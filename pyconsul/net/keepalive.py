"""TCP keepalive: detects a peer that vanished without closing, after a power loss or when a firewall drops the flow."""

from __future__ import annotations

import socket

TYPE_CHECKING = False
if TYPE_CHECKING:  # commands start without typing
    from typing import Protocol

    class Configurable(Protocol):
        """A socket, or uvloop's wrapper of one."""

        def setsockopt(self, level: int, name: int, value: int, /) -> None: ...


PROBES = 5


def keep_alive(connection: Configurable, seconds: int) -> None:
    """Sends keepalive probes when the connection was idle for ``seconds``.

    That also keeps the connection's state alive in firewalls.
    """
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPALIVE", "TCP_KEEPINTVL"):  # macOS calls the first by the second name
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), seconds)


def set_user_timeout(connection: Configurable, seconds: int) -> None:
    """Has the kernel drop the connection when the peer acknowledges nothing for ``seconds``, not even a probe."""
    keep_alive(connection, max(1, seconds // PROBES))
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, seconds * 1000)
