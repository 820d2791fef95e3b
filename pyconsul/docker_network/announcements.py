"""Builds gratuitous ARP packets and unsolicited neighbour advertisements for a container's address.

These refresh stale caches: other hosts may still send the address's traffic to its previous host, and containers may
have cached its previous MAC address.
"""

import struct
from ipaddress import IPv4Address, IPv6Address, ip_address

ARP, IPV6 = 0x0806, 0x86DD
ICMP6 = 58
ADVERTISEMENT = 136
OVERRIDE = 0x20000000
"""The neighbour advertisement's Override flag, which makes receivers replace their cached entry."""
ALL_NODES = IPv6Address("ff02::1").packed


def announcement(address: str, mac: str) -> bytes:
    """Builds a broadcast or multicast Ethernet frame which announces that ``address`` has this MAC address."""
    source, parsed = bytes.fromhex(mac.replace(":", "")), ip_address(address)
    return _for_ipv4(parsed, source) if isinstance(parsed, IPv4Address) else _for_ipv6(parsed, source)


def _for_ipv4(address: IPv4Address, source: bytes) -> bytes:
    """Builds an ARP announcement (RFC 5227)."""
    head = struct.pack(">6s6sHHHBBH", b"\xff" * 6, source, ARP, 1, 0x0800, 6, 4, 1)
    return head + source + address.packed + bytes(6) + address.packed


def _for_ipv6(address: IPv6Address, source: bytes) -> bytes:
    """Builds an unsolicited neighbour advertisement (RFC 4861)."""
    body = struct.pack(">I16sBB6s", OVERRIDE, address.packed, 2, 1, source)
    ends = address.packed + ALL_NODES
    size = len(body) + 4
    total = checksum(ends + struct.pack(">IIBBH", size, ICMP6, ADVERTISEMENT, 0, 0) + body)
    ethernet = struct.pack(">6s6sH", b"\x33\x33\0\0\0\x01", source, IPV6)
    return (
        ethernet
        + struct.pack(">IHBB", 6 << 28, size, ICMP6, 255)
        + ends
        + struct.pack(">BBH", ADVERTISEMENT, 0, total)
        + body
    )


def checksum(data: bytes) -> int:
    """Computes the Internet checksum (RFC 1071) of an even number of bytes."""
    total = sum(struct.unpack(f">{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF
