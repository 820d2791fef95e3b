"""Netlink helpers for network devices and namespaces. All of them block, so they run in a dedicated thread."""

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pyroute2 import IPRoute, netns
from pyroute2.netlink.exceptions import NetlinkError

from pyconsul.errors import PyconsulError


class LinkError(PyconsulError):
    """The kernel rejected an operation."""


def index(netlink: Any, name: str) -> int:
    found = netlink.link_lookup(ifname=name)
    if not found:
        raise LinkError(f"there is no interface {name}")
    return int(found[0])


def nsid_of(name: str | None, netlink: Any) -> int | None:
    """Returns the ID (nsid) of the network namespace ``name``, as seen from the namespace of the ``netlink`` socket.

    A ``name`` of None means the host's namespace, which is found through /proc/self, since the main thread never leaves
    it. Returns None if the kernel has no namespace IDs.
    """
    with (Path("/run/netns", name) if name else Path("/proc/self/ns/net")).open() as file:
        try:
            return int(netlink.get_netnsid(fd=file.fileno())["nsid"])
        except NetlinkError as error:
            if error.code != errno.EOPNOTSUPP:
                raise
            return None


def add_link(netlink: Any, kind: str, **settings: Any) -> None:
    try:
        netlink.link("add", kind=kind, **settings)
    except NetlinkError as error:
        if error.code != errno.EOPNOTSUPP:
            raise
        raise LinkError(
            f"this host's kernel has no {kind} devices: install its modules, and run modprobe {kind}"
        ) from error


def devices_with(netlink: Any, address: str) -> list[int]:
    """Returns the indexes of the network devices that have this IPv4 address.

    ``IFA_LOCAL`` is checked first, because ``IFA_ADDRESS`` is the peer's address on a point-to-point link. IPv6
    addresses are not read: each container adds one, and the kernel interrupts a long list when a container starts.
    """
    listed = netlink.get_addr(family=socket.AF_INET)
    own = ((each["index"], each.get_attr("IFA_LOCAL") or each.get_attr("IFA_ADDRESS")) for each in listed)
    return [device for device, found in own if found == address]


def mtu_of(netlink: Any, address: str) -> int:
    """Returns the MTU of the device that has this address."""
    for device in devices_with(netlink, address):
        (link,) = netlink.get_links(device)
        return int(link.get_attr("IFLA_MTU"))
    raise LinkError(f"no interface of this host has the address {address}")


@contextmanager
def namespace(name: str | None) -> Iterator[None]:
    """Moves this thread into a network namespace for the ``with`` block. With None, it stays in the host's namespace.

    Sockets that are opened in the block remain in the namespace afterwards.
    """
    if name is None:
        yield
        return
    netns.pushns(name)
    try:
        yield
    finally:
        netns.popns()


@contextmanager
def netlink_in(name: str | None) -> Iterator[Any]:
    """Opens a netlink socket in a network namespace, or in the host's if ``name`` is None.

    pyroute2's NetNS is not used, because it forks a process and ends it with a signal, which would reach the plugin's
    event loop too.
    """
    with namespace(name):
        netlink = IPRoute()
    with netlink:
        yield netlink


@contextmanager
def failing(what: str) -> Iterator[None]:
    """Converts netlink and OS errors in the ``with`` block to a LinkError whose message begins with ``what``."""
    try:
        yield
    except (NetlinkError, OSError) as error:
        raise LinkError(f"{what}: {error}") from error
