"""Represents the IP address of a network interface, and classifies it as private or public."""

import ipaddress

import msgspec

IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

PRIVATE_V4 = tuple(
    ipaddress.IPv4Network(block)
    for block in (
        "10.0.0.0/8",
        "100.64.0.0/10",
        "127.0.0.0/8",
        "169.254.0.0/16",
        "172.16.0.0/12",
        "192.0.0.0/24",
        "192.0.2.0/24",
        "192.168.0.0/16",
    )
)
"""The IPv4 networks that count as private when the agent has to choose one of its addresses."""

NOT_PUBLIC_V6 = tuple(
    ipaddress.IPv6Network(block)
    for block in (
        "::/128",
        "::1/128",
        "::ffff:0:0/96",
        "100::/64",
        "2001::/23",
        "2001:db8::/32",
        "fc00::/7",
        "fe80::/10",
    )
)


class InterfaceAddress(msgspec.Struct, frozen=True):
    """One IP address of a network interface.

    ``name`` may be an alias, such as ``eth0:1``. ``other_flags`` holds the interface's flags other than up and
    loopback, named as in Go.
    """

    name: str
    ip: IpAddress
    prefix_length: int
    up: bool = True
    loopback: bool = False
    other_flags: frozenset[str] = frozenset()
    index: int = 0

    @property
    def private(self) -> bool:
        if isinstance(self.ip, ipaddress.IPv4Address):
            return any(self.ip in block for block in PRIVATE_V4)
        return any(self.ip in block for block in NOT_PUBLIC_V6)

    @property
    def public(self) -> bool:
        return not self.private and not self.ip.is_multicast and not self.ip.is_unspecified
