"""Which addresses are free: subnets for new networks, addresses for containers."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import IPv4Network, IPv6Network, ip_address
from itertools import chain

from pyconsul_cli.docker_network.overlay.records import FIRST_VNI, LAST_VNI, Subnet

RANDOM_BITS = 56


def free_subnet(pool: IPv4Network, bits: int, taken: Collection[IPv4Network]) -> IPv4Network | None:
    """The first part of the pool, with a prefix of so many bits, that overlaps none of the taken ones."""
    return next((part for part in pool.subnets(new_prefix=bits) if not any(part.overlaps(one) for one in taken)), None)


def private_subnet6(random: int) -> IPv6Network:
    """A private subnet with RANDOM_BITS random bits, so that nobody else has it."""
    return IPv6Network((0xFD << 120 | random << 64, 64))


def free_address(part: Subnet, taken: Iterable[str], last: str) -> str | None:
    """The first one behind ``last``: one that was just freed is used again as late as can be, since neighbours remember
    its former place for a while."""
    used = {int(ip_address(address)) for address in taken}
    first, end = int(part.network_address), int(part.broadcast_address) + 1
    start = int(ip_address(last)) + 1 if last else first
    candidates = chain(range(start, end), range(first, start))
    return next((str(part[number - first]) for number in candidates if number not in used), None)


def free_vni(random: int, taken: Collection[int]) -> int:
    """With RANDOM_BITS random bits, it is not that of a removed network, whose packets may still come, nor of one
    that the store has forgotten."""
    count = LAST_VNI - FIRST_VNI + 1
    return next(vni for step in range(count) if (vni := FIRST_VNI + (random + step) % count) not in taken)
