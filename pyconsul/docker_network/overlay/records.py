"""The records of overlay networks, stored as JSON."""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_network

import msgspec

Subnet = IPv4Network | IPv6Network

HOSTS_VNI = 0x6FFFFF
"""The VNI of the network that connects only the hosts themselves."""
FIRST_VNI = 0x700000
LAST_VNI = 0xFFFFFF
"""Far from the VNIs that Docker's own overlay networks count up from (256 and 4097)."""


class Network(msgspec.Struct, frozen=True, omit_defaults=True):
    """``vni``: its VXLAN network identifier, and its key everywhere else. ``maker``: the host that created it.

    ``part``: the IP range from which containers get addresses by default; "": the whole subnet. ``subnet6``,
    ``gateway6``: "" without IPv6. ``name`` is "" from the reservation of its subnet until its engine reports the name.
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
        """The subnet, the gateway and the IP range of one address family."""
        if is_ipv6:
            return IPv6Network(self.subnet6), self.gateway6, IPv6Network(self.subnet6)
        return self.addresses(), self.gateway, ip_network(self.part or self.subnet)


class Networks(msgspec.Struct, frozen=True):
    """All networks in one value, so that check-and-set keeps their names, VNIs and subnets unique."""

    networks: list[Network] = []


class ContainerEndpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """An address of a container in a network. ``names``: its DNS names there, in lower case, its own first.

    Plugins before format 6 sort them.
    """

    host: str
    container: str = ""
    names: list[str] = []


class Endpoints(msgspec.Struct, frozen=True, omit_defaults=True):
    """One network's endpoints, by address. ``last``, ``last6``: the address of each family that was allocated last."""

    last: str = ""
    by_address: dict[str, ContainerEndpoint] = {}
    last6: str = ""

    def containers(self) -> int:
        """Counts the IPv4 addresses: each container has exactly one."""
        return sum(":" not in address for address in self.by_address)


class BrokenPath(msgspec.Struct, frozen=True, order=True):
    """The host at ``address`` answers pings, but not packets of ``size`` bytes on the wire; 0: of no size."""

    address: str
    is_encrypted: bool
    size: int


class Host(msgspec.Struct, frozen=True):
    """``address``: its VXLAN endpoint. ``key``: its public WireGuard key. ``reaches``: the hosts that answer its
    pings. ``kept_subnets``: of the removed networks that it keeps for stopped containers. ``conflicts``: its
    messages for ``status`` on other hosts, since format 7.

    Only the host itself writes its record. So no older plugin drops a field of it, except after a downgrade of this
    host, which resets ``format`` (formats.py) as it should.
    """

    address: str
    key: str = ""
    reaches: list[str] = []
    format: int = 0
    broken_paths: list[BrokenPath] = []
    kept_subnets: list[str] = []
    conflicts: list[str] = []
