"""The JSON records that Docker engines store, as far as they matter here; other fields are skipped."""

from __future__ import annotations

from typing import Any

import msgspec

from pyconsul.errors import DecodeError


class Lease(msgspec.Struct, rename={"pool": "PoolID"}):
    """A network's claim on a pool: ``SPACE/SUBNET``, or ``SPACE/SUBNET/PART`` for a sub-pool."""

    pool: str = ""


class DockerNetwork(msgspec.Struct, rename="camel"):
    """``ipam_v4_info``, ``ipam_v6_info``: JSON as text, lists of leases."""

    name: str = ""
    in_delete: bool = False
    config_only: bool = False
    ipam_v4_info: str = ""
    ipam_v6_info: str = ""

    def pools(self) -> set[str]:
        """Its pools, and their parent pools. Raises DecodeError."""
        texts = [text for text in (self.ipam_v4_info, self.ipam_v6_info) if text]
        leases = [lease for text in texts for lease in decode(text.encode(), list[Lease] | None) or []]
        return {lease.pool for lease in leases} | {whole_pool(lease.pool) for lease in leases}


class Pool(msgspec.Struct, rename="pascal", kw_only=True):
    parent_key: msgspec.Raw
    pool: str | msgspec.UnsetType = msgspec.UNSET
    range: msgspec.Raw | msgspec.UnsetType = msgspec.UNSET
    ref_count: int
    """1 for the pool itself, and 1 for each sub-pool."""


class Pools(msgspec.Struct, rename="pascal"):
    scope: str = ""
    subnets: dict[str, Pool] = {}


class Subnet(msgspec.Struct, rename="pascal"):
    vni: int = 0


class Overlay(msgspec.Struct):
    subnets: list[Subnet] = []


class EndpointCount(msgspec.Struct, rename="pascal"):
    count: int


class Numbers(msgspec.Struct):
    """A stored NumberSet."""

    id: str
    sequence: bytes


def whole_pool(pool: str) -> str:
    """The parent of a sub-pool; any other pool itself."""
    return "/".join(pool.split("/")[:3])


def vxlan_ids(value: bytes) -> set[int]:
    """A network's VXLAN IDs, from the overlay driver's record; 0 means unassigned. Raises DecodeError."""
    found = decode(value, Overlay | list[Subnet])  # old engines store only the list
    return {subnet.vni for subnet in (found.subnets if isinstance(found, Overlay) else found)}


def decode(value: bytes, shape: Any) -> Any:
    """Raises DecodeError."""
    try:
        return msgspec.json.decode(value, type=shape)
    except msgspec.MsgspecError as error:
        raise DecodeError(str(error)) from error
