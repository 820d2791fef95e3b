"""What is stored of shared networks, as JSON."""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_network

import msgspec

Subnet = IPv4Network | IPv6Network

HOSTS_VNI = 0x6FFFFF
"""The VXLAN ID of the network that has only the hosts themselves in it."""
FIRST_VNI = 0x700000
LAST_VNI = 0xFFFFFF
"""Far from the numbers that Docker's own overlay networks count up from (256 and 4097)."""


class Network(msgspec.Struct, frozen=True, omit_defaults=True):
    """``vni`` is its number in each VXLAN packet, and what everything else refers to it by.

    ``part``: of the subnet, where containers get their addresses unless they ask for one; "": all of it.
    ``subnet6``, ``gateway6``: its IPv6 addresses; "": none.
    ``name`` is "" between the moment when its addresses are set aside and the one when its engine tells the name.
    """

    vni: int
    subnet: str
    gateway: str
    maker: str
    part: str = ""
    name: str = ""
    internal: bool = False
    labels: dict[str, str] = {}
    options: dict[str, str] = {}
    subnet6: str = ""
    gateway6: str = ""

    def addresses(self) -> IPv4Network:
        return IPv4Network(self.subnet)

    def range(self, is_ipv6: bool) -> tuple[Subnet, str, Subnet]:
        """All addresses of one kind, the gateway's, and the part for containers."""
        if is_ipv6:
            return IPv6Network(self.subnet6), self.gateway6, IPv6Network(self.subnet6)
        return self.addresses(), self.gateway, ip_network(self.part or self.subnet)


class Networks(msgspec.Struct, frozen=True):
    """All of them in one value, so that no two can have the same name or number, or addresses in common."""

    networks: list[Network] = []


class Endpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """An address of a container in a network. ``names``: what others can call it there, in lower case."""

    host: str
    container: str = ""
    names: list[str] = []


class Endpoints(msgspec.Struct, frozen=True, omit_defaults=True):
    """Those of one network, by address. ``last``, ``last6``: the address of each kind that was given away last."""

    last: str = ""
    by_address: dict[str, Endpoint] = {}
    last6: str = ""

    def containers(self) -> int:
        """Each has one IPv4 address, and may have an IPv6 address, too."""
        return sum(":" not in address for address in self.by_address)


class Host(msgspec.Struct, frozen=True):
    """``address``: where it takes the packets of its networks. ``reaches``: the hosts that answer it there.
    ``key``: what packets of encrypted networks are encrypted with for it."""

    address: str
    key: str = ""
    reaches: list[str] = []
