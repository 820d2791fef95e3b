"""IP addresses as Go sees them."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address, ip_address


def parse_ip(text: str) -> IPv4Address | IPv6Address:
    """An IPv4-mapped address, such as a dual-stack socket's ``::ffff:10.0.0.1``, is IPv4. Raises ValueError."""
    address = ip_address(text)
    return address.ipv4_mapped or address if isinstance(address, IPv6Address) else address
