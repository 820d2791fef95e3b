"""Chooses among the tagged addresses of nodes and services, by address family and for ``translate_wan_addrs``."""

from collections.abc import Mapping
from functools import cache
from typing import Any

import msgspec

from pyconsul.model.catalog import Health

IPV4, IPV6 = "ipv4", "ipv6"
ANY_FAMILY = (IPV6, IPV4)

Tagged = Mapping[str, Any] | None
"""Tagged addresses by tag. A node's are strings, and a service's are objects with an address and a port."""

TRANSLATES_TAG = "translate_wan_addrs"
"""The gossip tag by which an agent announces that ``translate_wan_addrs`` is set."""


def choose_address(main: str, tagged: Tagged, families: tuple[str, ...], *, wan: bool) -> str:
    """Returns the tagged address of the first address family that has one, or else the ``main`` address.

    With ``wan``, the address is chosen for a client in another datacenter.
    """
    if not tagged:
        return main
    for tag in _tags(families, wan):
        found = tagged.get(tag)
        address: str | None = found.get("Address") if isinstance(found, dict) else found
        if address:
            return address
    return main


@cache
def _tags(families: tuple[str, ...], wan: bool) -> tuple[str, ...]:
    """Returns the address tags to try, in Consul's order: even ``lan_ipv4`` and ``lan_ipv6`` come before ``wan``."""
    tags = tuple(f"{side}_{family}" for family in families for side in (("wan", "lan") if wan else ("lan",)))
    return (*tags, "wan") if wan else tags


def wan_port(main: int, tagged: Tagged) -> int:
    """Returns the port at which other datacenters reach a service."""
    found = (tagged or {}).get("wan")
    return (found.get("Port") if isinstance(found, dict) else 0) or main


def translated(health: Health) -> Health:
    """Returns a copy of a service instance with the addresses and the port at which other datacenters reach it."""
    node, service, checks = health
    of_node = choose_address(node.address, node.tagged_addresses, ANY_FAMILY, wan=True)
    address = choose_address(service.address, service.tagged_addresses, ANY_FAMILY, wan=True)
    port = wan_port(service.port, service.tagged_addresses)
    change = msgspec.structs.replace
    return Health(change(node, address=of_node), change(service, address=address, port=port), checks)
