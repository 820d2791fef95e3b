"""Tools for network devices and namespaces. All of them wait: they are for a thread of their own."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pyroute2 import IPRoute, netns
from pyroute2.netlink.exceptions import NetlinkError

from pyconsul.errors import PyconsulError


class LinkError(PyconsulError):
    """The kernel refused."""


def index(where: Any, name: str) -> int:
    found = where.link_lookup(ifname=name)
    if not found:
        raise LinkError(f"there is no interface {name}")
    return int(found[0])


def number_of(name: str | None, where: Any) -> int:
    """By which another namespace knows this one. None: the host."""
    with Path("/run/netns", name).open() if name else Path("/proc/thread-self/ns/net").open() as file:
        return int(where.get_netnsid(fd=file.fileno())["nsid"])


def mtu_of(where: Any, address: str) -> int:
    """The largest packet of the device that has this address."""
    for found in where.get_addr(address=address):
        (link,) = where.get_links(found["index"])
        return int(link.get_attr("IFLA_MTU"))
    raise LinkError(f"no interface of this host has the address {address}")


@contextmanager
def namespace(name: str | None) -> Iterator[None]:
    """What this thread opens meanwhile belongs there for ever. None: the host."""
    if name is None:
        yield
        return
    netns.pushns(name)
    try:
        yield
    finally:
        netns.popns()


@contextmanager
def inside(name: str | None) -> Iterator[Any]:
    """Netlink in a namespace. (pyroute2's own NetNS forks a process and ends it by a signal, which would reach our own
    event loop, too.)"""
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
