"""Parses IP addresses as Go does, which treats an IPv4-mapped IPv6 address as IPv4."""

from ipaddress import IPv4Address, IPv6Address, ip_address


def parse_ip(text: str) -> IPv4Address | IPv6Address:
    """Parses an IP address. Raises ValueError if it is invalid.

    An IPv4-mapped address, such as a dual-stack socket's ``::ffff:10.0.0.1``, is returned as IPv4.
    """
    address = ip_address(text)
    return address.ipv4_mapped or address if isinstance(address, IPv6Address) else address


def is_loopback(host: str) -> bool:
    """Returns whether ``host`` is a loopback IP address. Host names are not resolved, and give False."""
    try:
        return parse_ip(host).is_loopback
    except ValueError:
        return False
