"""Resolves addresses to join: ``ip``, ``ip:port``, ``[v6]:port`` or a host name, optionally after ``name/``."""

import ipaddress

import msgspec

from pyconsul.codec.host_port import partition_address
from pyconsul.errors import PeerError
from pyconsul.net.resolver import look_up


class ResolvedAddress(msgspec.Struct, frozen=True):
    host: str
    packed: bytes
    port: int


def with_default_port(text: str, default_port: int) -> tuple[str, int]:
    """Splits an address into host and port, using ``default_port`` if it has none. Raises PeerError."""
    _, _, text = text.rpartition("/")
    host, port = partition_address(text)
    if host.startswith("["):
        raise PeerError(f"address {text}: missing ']' in address")
    if not host:
        raise PeerError(f"address {text!r}: missing host")
    if not port:
        return host, default_port
    if not (port.isascii() and port.isdigit() and len(port) <= 5 and 0 < int(port) < 65536):
        raise PeerError(f"address {text}: invalid port")
    return host, int(port)


async def resolve(text: str, default_port: int) -> list[ResolvedAddress]:
    """Resolves an address to all IP addresses of its host. Raises PeerError."""
    host, port = with_default_port(text, default_port)
    try:
        return [ResolvedAddress(host, ipaddress.ip_address(host).packed, port)]
    except ValueError:
        pass  # The host is not an IP address, so it is looked up as a name.
    try:
        found = await look_up(host, port)
    except OSError, ValueError:
        raise PeerError(f"lookup {host}: no such host") from None
    hosts = dict.fromkeys(str(address[0]).partition("%")[0] for _, address in found)
    return [ResolvedAddress(name, ipaddress.ip_address(name).packed, port) for name in hosts]
