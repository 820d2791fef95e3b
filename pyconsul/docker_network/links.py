"""Netlink helpers for network devices and namespaces. All of them block, so they run in a dedicated thread."""

from __future__ import annotations

import errno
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
    """The ID (nsid) that the namespace ``name``, or else the host's, has in that of ``netlink``.

    None if the kernel has no such IDs. The main thread never leaves the host's namespace.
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
    """The indexes of those that have this address. On a point-to-point link, ``IFA_ADDRESS`` is the peer's."""
    own = ((each["index"], each.get_attr("IFA_LOCAL") or each.get_attr("IFA_ADDRESS")) for each in netlink.get_addr())
    return [device for device, found in own if found == address]


def mtu_of(netlink: Any, address: str) -> int:
    """The MTU of the device that has this address."""
    for device in devices_with(netlink, address):
        (link,) = netlink.get_links(device)
        return int(link.get_attr("IFLA_MTU"))
    raise LinkError(f"no interface of this host has the address {address}")


@contextmanager
def namespace(name: str | None) -> Iterator[None]:
    """Enters a namespace in this thread; sockets opened meanwhile stay in it. None: the host's."""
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
    """A netlink socket in a namespace. (pyroute2's NetNS forks a process and ends it by a signal, which would reach our
    own event loop, too.)
    """
    with namespace(name):
        netlink = IPRoute()
    with netlink:
        yield netlink


@contextmanager
def failing(what: str) -> Iterator[None]:
    try:
        yield
    except (NetlinkError, OSError) as error:
        raise LinkError(f"{what}: {error}") from error
