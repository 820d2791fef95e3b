"""TCP keepalive: detects a peer that vanished without closing, after a power loss or when a firewall drops the flow."""

import socket
from contextlib import suppress

TYPE_CHECKING = False
if TYPE_CHECKING:  # Importing `typing` at run time would slow down the start of CLI commands.
    from typing import Protocol

    class Configurable(Protocol):
        """A socket, or uvloop's wrapper of one."""

        def setsockopt(self, level: int, name: int, value: int, /) -> None: ...


PROBES = 5


def set_optional(connection: Configurable, level: int, name: str, value: int) -> None:
    """Sets a non-essential socket option by name, doing nothing if Python lacks it or the system refuses it.

    macOS refuses all options once the peer has reset the connection. The next read or write reports that reset.
    """
    if hasattr(socket, name):
        with suppress(OSError):
            connection.setsockopt(level, getattr(socket, name), value)


def keep_alive(connection: Configurable, seconds: int) -> None:
    """Sends keepalive probes when the connection was idle for ``seconds``.

    That also keeps the connection's state alive in firewalls.
    """
    set_optional(connection, socket.SOL_SOCKET, "SO_KEEPALIVE", 1)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPALIVE", "TCP_KEEPINTVL"):  # TCP_KEEPALIVE is macOS's name for TCP_KEEPIDLE.
        set_optional(connection, socket.IPPROTO_TCP, name, seconds)


def set_user_timeout(connection: Configurable, seconds: int) -> None:
    """Has the kernel drop the connection when the peer acknowledges nothing for ``seconds``, not even a probe.

    On a system without TCP_USER_TIMEOUT, this only turns on keepalive probes, and the system decides when to give up.
    """
    keep_alive(connection, max(1, seconds // PROBES))
    set_optional(connection, socket.IPPROTO_TCP, "TCP_USER_TIMEOUT", seconds * 1000)
