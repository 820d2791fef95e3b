"""The JSON records that Docker engines keep in the KV store, reduced to the fields that the consistency checks need."""

from typing import Any

import msgspec

from pyconsul.errors import DecodeError


class Lease(msgspec.Struct, rename={"pool": "PoolID"}):
    """A network's reference to an IPAM pool, whose ID is ``SPACE/SUBNET``, or ``SPACE/SUBNET/PART`` for a sub-pool."""

    pool: str = ""


class DockerNetwork(msgspec.Struct, rename="camel"):
    """Docker's stored record of a network.

    ``ipam_v4_info`` and ``ipam_v6_info`` are strings that each contain a JSON list of ``Lease`` objects.
    """

    name: str = ""
    in_delete: bool = False
    config_only: bool = False
    ipam_v4_info: str = ""
    ipam_v6_info: str = ""

    def pools(self) -> set[str]:
        """Returns the IDs of the network's address pools and of their parent pools. Raises DecodeError."""
        texts = [text for text in (self.ipam_v4_info, self.ipam_v6_info) if text]
        leases = [lease for text in texts for lease in decode(text.encode(), list[Lease] | None) or []]
        return {lease.pool for lease in leases} | {whole_pool(lease.pool) for lease in leases}


class Pool(msgspec.Struct, rename="pascal", kw_only=True):
    parent_key: msgspec.Raw
    pool: str | msgspec.UnsetType = msgspec.UNSET
    range: msgspec.Raw | msgspec.UnsetType = msgspec.UNSET
    ref_count: int
    """The reference count: 1 for the pool itself, plus 1 for each sub-pool."""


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
    """The JSON record in which Docker stores an allocation bitmap. ``sequence`` is an encoded ``NumberSet``."""

    id: str
    sequence: bytes


def whole_pool(pool: str) -> str:
    """Returns the ID of a sub-pool's parent. The ID of a pool that has no parent is returned unchanged."""
    return "/".join(pool.split("/")[:3])


def vxlan_ids(value: bytes) -> set[int]:
    """Returns a network's VXLAN IDs from the overlay driver's record, where 0 means unassigned. Raises DecodeError."""
    found = decode(value, Overlay | list[Subnet])  # Old Docker engines store a bare list of subnets.
    return {subnet.vni for subnet in (found.subnets if isinstance(found, Overlay) else found)}


def decode(value: bytes, shape: Any) -> Any:
    """Parses JSON as the type ``shape``. Raises DecodeError if it is malformed or does not match the type."""
    try:
        return msgspec.json.decode(value, type=shape)
    except msgspec.MsgspecError as error:
        raise DecodeError(str(error)) from error
