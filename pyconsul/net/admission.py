"""Admission control for a port: limits connections per address, and refuses all while file descriptors are short."""

import asyncio
import logging
from collections.abc import Callable

from pyconsul.codec.host_port import join_host_port
from pyconsul.system.descriptors import is_reserved
from pyconsul.system.failures import report
from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle

NO_DESCRIPTORS = "too many open files: raise the limit for this process (ulimit -n, LimitNOFILE)"
LOG_INTERVAL_SECONDS = 10.0
REASONS_MAX = 10
"""The maximum number of distinct refusal reasons logged per interval.

A reason may quote a peer's input, so a peer could otherwise flood the log.
"""


class _Refused(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


def accepting(factory: Callable[[], asyncio.Protocol]) -> Callable[[], asyncio.Protocol]:
    """Wraps a protocol factory so that an exception in it is logged and only closes the new connection.

    If the exception reached uvloop, the listener would never accept another connection.
    """

    def accept() -> asyncio.Protocol:
        try:
            return factory()
        except Exception as error:
            report("accepting a connection", error)
            return _Refused()

    return accept


def address_of(transport: asyncio.BaseTransport) -> str:
    """Returns the peer's IP address, or "" for a Unix socket. An IPv4-mapped address is returned as IPv4."""
    name = transport.get_extra_info("peername")
    address = str(name[0]) if isinstance(name, tuple) else ""
    return address.removeprefix("::ffff:") if "." in address else address


def peer_of(transport: asyncio.BaseTransport) -> str:
    """Returns the peer's address as ``host:port``, or "" for a Unix socket."""
    name = transport.get_extra_info("peername")
    return join_host_port(address_of(transport), name[1]) if isinstance(name, tuple) else ""


def are_descriptors_short(transport: asyncio.BaseTransport, *, from_agent: bool = False) -> bool:
    """Returns whether a new connection should be refused because it took a reserved file descriptor.

    Some descriptors are reserved for the agent's own use. More are reserved for connections from other agents, and are
    allowed only with ``from_agent``.
    """
    raw = transport.get_extra_info("socket")
    return raw is not None and is_reserved(raw.fileno(), from_agent=from_agent)


class ClientLimit:
    """A limit on the open connections per client address. A ``maximum`` of 0 means no limit."""

    def __init__(self, maximum: int) -> None:
        self.maximum = maximum
        self._open: dict[str, int] = {}

    def enter(self, address: str) -> bool:
        """Counts a connection. Returns False, without counting it, if there are too many."""
        count = self._open.get(address, 0)
        if self.maximum and count >= self.maximum:
            return False
        self._open[address] = count + 1
        return True

    def count(self, address: str) -> int:
        """Returns the number of open connections from ``address``."""
        return self._open.get(address, 0)

    def leave(self, address: str) -> None:
        count = self._open.get(address, 0) - 1
        if count > 0:
            self._open[address] = count
        else:
            self._open.pop(address, None)


class RefusalLog:
    """Logs refused connections, rate-limited: one line per reason and interval, with the total so far."""

    def __init__(self, logger: logging.Logger, message: str) -> None:
        self.count = 0
        self._logger = logger
        self._message = message
        self._throttle = LogThrottle(LOG_INTERVAL_SECONDS, REASONS_MAX)

    def log(self, transport: asyncio.BaseTransport, why: str) -> None:
        self.count += 1
        if self._throttle.allows(why, now=asyncio.get_running_loop().time()):
            self._logger.warning(
                self._message,
                extra=pairs(peer=address_of(transport) or "local", reason=why, refused_so_far=self.count),
            )
