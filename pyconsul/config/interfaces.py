"""The IP addresses of this host's network interfaces, and its default routes."""

import ipaddress
import socket
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from pyconsul.config.interface_address import InterfaceAddress

_ANY = "00000000"
"""The address 0.0.0.0 as /proc/net/route writes it."""


class DefaultRoute(NamedTuple):
    interface: str
    has_gateway: bool = True


def host_interfaces() -> list[InterfaceAddress]:
    """Returns all IP addresses of this host, in the system's order. Raises StorageError if the system call fails."""
    # This import is lazy, because an agent that is started with -bind does not need ctypes.
    from pyconsul.config.getifaddrs import getifaddrs

    return getifaddrs()


def default_routes(table: Path = Path("/proc/net/route")) -> list[DefaultRoute]:
    """Returns the IPv4 default routes, the preferred one first. The list is empty on systems other than Linux."""
    try:
        lines = table.read_text().splitlines()[1:]
    except OSError:
        return []
    rows = [line.split() for line in lines]
    return [DefaultRoute(row[0], row[2] != _ANY) for row in rows if len(row) > 7 and row[1] == row[7] == _ANY]


def has_ipv6() -> bool:
    """Returns whether IPv6 is usable. Containers often have it disabled, and some kernels lack it."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


def private_ipv4(addresses: Iterable[InterfaceAddress]) -> list[InterfaceAddress]:
    """Returns the private IPv4 addresses that an agent bound to 0.0.0.0 could advertise.

    The loopback address is returned only if no other active interface has an IPv4 address.
    """
    usable = [address for address in addresses if address.up and isinstance(address.ip, ipaddress.IPv4Address)]
    return [address for address in _without_loopback(usable) if address.private]


def public_ipv6(addresses: Iterable[InterfaceAddress]) -> list[InterfaceAddress]:
    """Returns the public IPv6 addresses that an agent bound to ``::`` could advertise."""
    usable = [address for address in addresses if address.up and isinstance(address.ip, ipaddress.IPv6Address)]
    return [address for address in usable if address.public]


def lacks_ipv4(addresses: Iterable[InterfaceAddress]) -> bool:
    """Returns whether the host is IPv6-only, judged by the addresses of the interfaces that are up.

    Loopback and link-local addresses count only if there are no others.
    """
    up = [each.ip for each in addresses if each.up]
    routable = [ip for ip in up if not ip.is_loopback and not ip.is_link_local]
    return {ip.version for ip in routable or up} == {6}


def _without_loopback(addresses: Sequence[InterfaceAddress]) -> list[InterfaceAddress]:
    others = [address for address in addresses if not address.loopback]
    return others or [address for address in addresses if str(address.ip) == "127.0.0.1"]
