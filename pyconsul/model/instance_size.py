"""Limits how much of a service instance its checks repeat.

In a health response and in a snapshot, each check has a copy of its service's name and tags. Their size is therefore
a product, and a registration of 1 MB could stand for a response of gigabytes.
"""

from collections.abc import Set
from typing import NamedTuple

from pyconsul.codec import json
from pyconsul.codec.quote import quote
from pyconsul.model.catalog import SERVICE_MAINTENANCE, Service

REPEATED_BYTES_MAX = 16 << 20
"""The most that an instance's checks may repeat. 200 tags of 100 bytes with 20 checks take a fortieth of it."""


class InstanceSize(NamedTuple):
    """The number of an instance's checks, and the bytes of JSON that each of them repeats."""

    checks: int
    bytes_per_check: int

    @property
    def repeated_bytes(self) -> int:
        return self.checks * self.bytes_per_check


ABSENT = InstanceSize(0, 0)


def bytes_per_check(service: Service | None) -> int:
    return 0 if service is None else len(json.encode((service.service, service.tags)))


def count_checks(service_id: str, check_ids: Set[str]) -> int:
    """Counts an instance's checks without that of the maintenance mode, so that the limit never refuses that one."""
    return len(check_ids) - (SERVICE_MAINTENANCE + service_id in check_ids)


def size_refusal(service_id: str, wanted: InstanceSize, before: InstanceSize = ABSENT) -> str:
    """Returns the error text if an instance may not take the size ``wanted``, and otherwise "".

    An instance that is already above the limit may change in every way that does not make it larger.
    """
    if wanted.repeated_bytes <= max(REPEATED_BYTES_MAX, before.repeated_bytes):
        return ""
    return (
        f"service instance {quote(service_id)} is too large: each of its {wanted.checks} checks would repeat "
        f"{wanted.bytes_per_check} bytes of its name and tags, and the limit is {REPEATED_BYTES_MAX >> 20} MiB in all. "
        "Give it fewer tags or fewer checks"
    )
