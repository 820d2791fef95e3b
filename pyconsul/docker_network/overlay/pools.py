"""IP address management: finds free subnets, addresses and VNIs."""

from collections.abc import Collection, Iterable
from ipaddress import IPv4Network, IPv6Network, ip_address
from itertools import chain

from pyconsul.docker_network.overlay.records import FIRST_VNI, LAST_VNI, Subnet

RANDOM_BITS = 56


def free_subnet(pool: IPv4Network, bits: int, taken: Collection[IPv4Network]) -> IPv4Network | None:
    """Returns the pool's first subnet with the prefix length ``bits`` that overlaps no taken subnet, or None."""
    size, start = 1 << 32 - bits, int(pool.network_address)
    for one in sorted(taken):
        if int(one.network_address) < start + size:
            start = max(start, (int(one.broadcast_address) // size + 1) * size)
    return IPv4Network((start, bits)) if start <= int(pool.broadcast_address) else None


def private_subnet6(random: int, bits: int) -> IPv6Network:
    """Returns a unique local IPv6 subnet (in fd00::/8) whose prefix has up to RANDOM_BITS random bits."""
    return IPv6Network((0xFD << 120 | random << 64, max(bits, 8)), strict=False)


def free_address(ip_range: Subnet, taken: Iterable[str], last: str) -> str | None:
    """Returns the first free address after ``last``, wrapping around at the end of the range, or None.

    A freed address is thus reused as late as possible, and stays available to the host that released it.
    """
    used = {int(ip_address(address)) for address in taken}
    first, end = int(ip_range.network_address), int(ip_range.broadcast_address) + 1
    start = int(ip_address(last)) + 1 if last else first
    candidates = chain(range(start, end), range(first, start))
    return next((str(ip_range[number - first]) for number in candidates if number not in used), None)


def free_vni(random: int, taken: Collection[int]) -> int:
    """Picks an unused VXLAN network identifier at random.

    A random choice avoids reusing the VNI of a removed network, whose packets may still arrive, or of a network that
    the KV store has lost.
    """
    count = LAST_VNI - FIRST_VNI + 1
    return next(vni for step in range(count) if (vni := FIRST_VNI + (random + step) % count) not in taken)
