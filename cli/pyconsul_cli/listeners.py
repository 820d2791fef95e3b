"""Determines which of an agent's listening sockets other hosts can reach, for the security checks of ``doctor``."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from pyconsul.codec.host_port import split_host_port
from pyconsul.codec.ip import is_loopback

HTTP, HTTPS = ("HTTPAddrs",), ("HTTPSAddrs",)
RPC = ("RPCBindAddr", "RPCAdvertiseAddr")
GOSSIP = ("SerfBindAddrLAN", "SerfAdvertiseAddrLAN", "SerfBindAddrWAN", "SerfAdvertiseAddrWAN")
"""The ``DebugConfig`` fields that hold each listener's addresses.

Advertised addresses are included, because something forwards their traffic to the listener.
"""
ALL = (*HTTP, *HTTPS, "DNSAddrs", "GRPCAddrs", "GRPCTLSAddrs", *RPC, *GOSSIP)
_LISTEN = "0A"


class ListeningSocket(NamedTuple):
    host: str
    port: int

    @property
    def is_wildcard(self) -> bool:
        return self.host in ("", "0.0.0.0", "::")


def exposed(config: Mapping[str, Any], names: tuple[str, ...]) -> list[ListeningSocket] | None:
    """Returns the listeners in the ``DebugConfig`` fields ``names`` that are neither on loopback nor Unix sockets.

    Returns None if ``config`` lacks the first of these fields, so that the listeners are unknown.
    """
    if names[0] not in config:
        return None
    found = []
    for name in names:
        urls = config.get(name) or ()
        for url in [urls] if isinstance(urls, str) else urls:
            scheme, _, address = url.partition("://")
            if scheme in ("tcp", "udp"):
                found.append(ListeningSocket(*split_host_port(address)))
    return [each for each in dict.fromkeys(found) if each.port > 0 and not is_loopback(each.host)]


def has_wildcard_listener(port: int) -> bool:
    """Returns whether a local process listens on this TCP port on all addresses. Assumes so without /proc/net/tcp."""
    tables = [path for path in (Path("/proc/net/tcp"), Path("/proc/net/tcp6")) if path.exists()]
    rows = (line.split() for table in tables for line in table.read_text().splitlines()[1:])
    return not tables or any(row[3] == _LISTEN and row[1].lstrip("0") == f":{port:04X}" for row in rows)
