"""The address blocks that go-sockaddr 1.0.2 assigns to each RFC. Some are wider than in the RFC."""

from functools import cache
from ipaddress import IPv4Network, IPv6Network, ip_network

SPECIAL_PURPOSE = 6890
"""The RFC whose address blocks count as private in templates such as ``GetPrivateIP``."""
NOT_FORWARDABLE = 2**32 - 1

_PRIVATE = "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16"
_DOCUMENTATION = "192.0.2.0/24 198.51.100.0/24 203.0.113.0/24"
_LOCAL_V4 = "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 240.0.0.0/4"
_LOCAL_V6 = "::/128 ::1/128 ::ffff:0:0/96 fe80::/10"

BLOCKS = {
    919: "255.255.255.255/32",
    1112: "224.0.0.0/4",
    1122: "0.0.0.0/8 127.0.0.0/8",
    1918: _PRIVATE,
    2544: "198.18.0.0/15",
    2765: "::ffff:0:0/96",
    2928: "2001::/16",
    3056: "2002::/16",
    3068: "192.88.99.0/24 2002:c058:6301::/120",
    3171: "224.0.0.0/4",
    3330: f"{_PRIVATE} {_LOCAL_V4} 192.0.2.0/24 192.88.99.0/24 198.18.0.0/15 224.0.0.0/4",
    3849: "2001:db8::/32",
    3927: "169.254.0.0/16",
    4038: "0:0:0:0:0:ffff::/96",
    4193: "fc00::/7",
    4291: f"{_LOCAL_V6} ::/96 fec0::/10 ff00::/8",
    4380: "2001::/32",
    4773: "2001::/23",
    4843: "2001:10::/28",
    5180: "2001:200::/48",
    5735: f"{_DOCUMENTATION} 198.18.0.0/15",
    5737: _DOCUMENTATION,
    6052: "64:ff9b::/96",
    6333: "192.0.0.0/29",
    6598: "100.64.0.0/10",
    6666: "100::/64",
    SPECIAL_PURPOSE: f"{_PRIVATE} {_DOCUMENTATION} {_LOCAL_V4} {_LOCAL_V6} 100.64.0.0/10 192.0.0.0/24 192.88.99.0/24 "
    "198.18.0.0/15 64:ff9b::/96 100::/64 2001::/16 2002::/16 fc00::/7",
    7335: "192.0.0.0/29",
    NOT_FORWARDABLE: f"{_DOCUMENTATION} {_LOCAL_V4} {_LOCAL_V6} 192.0.0.0/24 2001:db8::/32 2001:10::/28",
}


@cache
def blocks_of(rfc: int) -> tuple[IPv4Network | IPv6Network, ...]:
    return tuple(map(ip_network, BLOCKS[rfc].split()))
