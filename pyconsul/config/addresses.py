"""Types and parsers for the addresses in the configuration: IP addresses and Unix sockets.

Address templates such as ``{{ GetPrivateIP }}`` are expanded by the ``templates`` package.
"""

import ipaddress
from collections.abc import Callable, Sequence

import msgspec

from pyconsul.codec.host_port import join_host_port
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.interfaces import DefaultRoute, default_routes, has_ipv6, host_interfaces

UNIX_PREFIX = "unix://"


class ListenAddress(msgspec.Struct, frozen=True):
    """An address to listen on or to advertise: host and port, or the path of a Unix socket with port -1."""

    host: str
    port: int
    unix: bool = False

    def __str__(self) -> str:
        if self.unix:
            return self.host
        return join_host_port(self.host, self.port)

    @property
    def network(self) -> str:
        return "unix" if self.unix else "tcp"


class HostNetwork(msgspec.Struct, frozen=True):
    """The functions with which address templates inspect the host's network. Tests substitute their own."""

    interfaces: Callable[[], Sequence[InterfaceAddress]] = host_interfaces
    default_routes: Callable[[], Sequence[DefaultRoute]] = default_routes
    has_ipv6: Callable[[], bool] = has_ipv6


def parse_ip(text: str) -> str | None:
    """Normalizes an IP address, with or without brackets. Returns None if it is not one."""
    if text.startswith("[") and text.endswith("]"):
        text = text[1:-1]
    if "%" in text:
        return None
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None


def is_any(text: str) -> bool:
    """Returns whether the text is a wildcard address (0.0.0.0, :: or [::]), which other hosts cannot dial."""
    ip = parse_ip(text)
    return ip is not None and ipaddress.ip_address(ip).is_unspecified
