"""Chooses among the tagged addresses of nodes and services, by address family and for ``translate_wan_addrs``."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any

import msgspec

from pyconsul.model.catalog import Health

IPV4, IPV6 = "ipv4", "ipv6"
ANY_FAMILY = (IPV6, IPV4)

Tagged = Mapping[str, Any] | None
"""A node's tagged addresses are strings, a service's are objects with address and port."""

TRANSLATES_TAG = "translate_wan_addrs"
"""The gossip tag of an agent that has this setting, from format 5 on."""


def choose_address(main: str, tagged: Tagged, families: tuple[str, ...], *, wan: bool) -> str:
    """The address of the first family that has one, else the main one. ``wan``: as seen from another datacenter."""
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
    """In Consul's order: even the LAN address of a family comes before the WAN address without one."""
    tags = tuple(f"{side}_{family}" for family in families for side in (("wan", "lan") if wan else ("lan",)))
    return (*tags, "wan") if wan else tags


def wan_port(main: int, tagged: Tagged) -> int:
    """A service's port as seen from another datacenter."""
    found = (tagged or {}).get("wan")
    return (found.get("Port") if isinstance(found, dict) else 0) or main


def translated(health: Health) -> Health:
    """An instance as seen from another datacenter."""
    node, service, checks = health
    of_node = choose_address(node.address, node.tagged_addresses, ANY_FAMILY, wan=True)
    address = choose_address(service.address, service.tagged_addresses, ANY_FAMILY, wan=True)
    port = wan_port(service.port, service.tagged_addresses)
    change = msgspec.structs.replace
    return Health(change(node, address=of_node), change(service, address=address, port=port), checks)
