"""The records of overlay networks, stored as JSON."""

from ipaddress import IPv4Network, IPv6Network, ip_network

import msgspec

Subnet = IPv4Network | IPv6Network

HOSTS_VNI = 0x6FFFFF
"""The VNI of the network that connects only the hosts themselves."""
FIRST_VNI = 0x700000
LAST_VNI = 0xFFFFFF
"""The end of the plugin's VNI range, which is far from where Docker's own overlay VNIs start (256 and 4097)."""


class Network(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored record of an overlay network.

    - ``vni`` is its VXLAN network identifier, by which the plugin refers to it everywhere.
    - ``maker`` is the host that created it.
    - ``part`` is the IP range from which containers get addresses by default, or "" for the whole subnet.
    - ``name`` is "" from the reservation of the subnet until the Docker Engine reports the name.
    - ``subnet6`` and ``gateway6`` are "" without IPv6.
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
        """Returns the subnet, the gateway and the containers' IP range, for IPv4 or IPv6."""
        if is_ipv6:
            return IPv6Network(self.subnet6), self.gateway6, IPv6Network(self.subnet6)
        return self.addresses(), self.gateway, ip_network(self.part or self.subnet)


class Networks(msgspec.Struct, frozen=True):
    """All networks in one value, so that check-and-set keeps their names, VNIs and subnets unique."""

    networks: list[Network] = []


class ContainerEndpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored record of which host and container hold an address in a network.

    ``names`` are the container's DNS names in the network, in lower case, with the container's own name first. Records
    from before format 6 have the names sorted instead.
    """

    host: str
    container: str = ""
    names: list[str] = []


class Endpoints(msgspec.Struct, frozen=True, omit_defaults=True):
    """One network's endpoints, by address.

    ``last`` and ``last6`` are the IPv4 and IPv6 addresses after which the search for a free address continues.
    """

    last: str = ""
    by_address: dict[str, ContainerEndpoint] = {}
    last6: str = ""

    def containers(self) -> int:
        """Returns the number of containers in the network, each of which has exactly one IPv4 address."""
        return sum(":" not in address for address in self.by_address)


class BrokenPath(msgspec.Struct, frozen=True, order=True):
    """A path to another host that carries pings, but loses packets of ``size`` bytes on the wire.

    A ``size`` of 0 means that even the smallest probes are lost.
    """

    address: str
    is_encrypted: bool
    size: int


class Host(msgspec.Struct, frozen=True):
    """The record that a host's plugin publishes about itself.

    - ``address`` is the host's VXLAN endpoint, and ``key`` is its public WireGuard key.
    - ``reaches`` names the hosts that answer its pings.
    - ``kept_subnets`` are the subnets of the removed networks that it keeps for stopped containers.
    - ``conflicts`` holds its messages for ``status`` on other hosts.

    Only the host itself writes its record, so an older plugin on another host cannot drop fields. A downgrade of this
    host does drop them, and correctly resets ``format`` (formats.py). Plugins of 0.8.0 read that field.
    """

    address: str
    key: str = ""
    reaches: list[str] = []
    format: int = 0
    broken_paths: list[BrokenPath] = []
    kept_subnets: list[str] = []
    conflicts: list[str] = []
