"""A member as SWIM tracks it (``SwimNode``, mutable) and as Serf exposes it (``Member``, immutable)."""

from __future__ import annotations

import ipaddress

import msgspec

from pyconsul.codec.host_port import join_host_port
from pyconsul.gossip.messages import STATE_ALIVE, STATE_DEAD, STATE_LEFT, STATE_SUSPECT, NodeState

# Status of a Serf member.
NONE, ALIVE, LEAVING, LEFT, FAILED = range(5)
STATUS_NAMES = ("none", "alive", "leaving", "left", "failed")

NAME_MAX = 256
VERSIONS = bytes((1, 5, 2, 2, 5, 4))
"""Supported versions: memberlist protocol min, max, current, then Serf protocol min, max, current."""

_MAPPED_PREFIX = bytes(10) + b"\xff\xff"


def normal_address(address: bytes) -> bytes:
    """Unmaps an IPv4-mapped IPv6 address to 4 bytes. For dialling and display only: peers compare the raw bytes."""
    return address[12:] if len(address) == 16 and address.startswith(_MAPPED_PREFIX) else address


def address_text(address: bytes) -> str:
    """The address in its usual notation; bytes of an invalid length in hex."""
    address = normal_address(address)
    if len(address) == 4:
        return f"{address[0]}.{address[1]}.{address[2]}.{address[3]}"  # ipaddress takes five times as long
    return str(ipaddress.ip_address(address)) if len(address) == 16 else address.hex()


def endpoint_text(address: bytes, port: int) -> str:
    return join_host_port(address_text(address), port)


class SwimNode:
    """SWIM's record of a member. ``state``: one of the STATE constants; ``state_change``: monotonic seconds.

    Every change ends with ``update``.
    """

    __slots__ = ("_encoded", "address", "incarnation", "meta", "name", "port", "state", "state_change", "versions")

    def __init__(self, name: str, address: bytes, port: int, state_change: float) -> None:
        self.name = name
        self.address = address
        self.port = port
        self.meta = b""
        self.versions = b""
        self.incarnation = 0
        self.state = STATE_DEAD
        self.state_change = state_change
        self._encoded = b""

    def update(self, incarnation: int, state: int, now: float) -> None:
        """Also encodes the record, since each member that joins asks for all of them."""
        self.incarnation = incarnation
        if state != self.state:
            self.state, self.state_change = state, now
        self._encoded = self._encode()

    def encoded(self) -> bytes:
        """The record in a push/pull."""
        return self._encoded or self._encode()

    def _encode(self) -> bytes:
        state = NodeState(self.name, self.address, self.port, self.meta, self.incarnation, self.state, self.versions)
        return state.body()

    @property
    def protocol_max(self) -> int:
        return self.versions[1] if len(self.versions) > 1 else 0

    @property
    def gone(self) -> bool:
        return self.state in (STATE_DEAD, STATE_LEFT)

    @property
    def alive(self) -> bool:
        return self.state == STATE_ALIVE

    @property
    def dead(self) -> bool:
        return self.state == STATE_DEAD

    @property
    def suspect(self) -> bool:
        return self.state == STATE_SUSPECT


class Member(msgspec.Struct, frozen=True):
    """A member as Serf knows it. ``status_ltime``: Lamport time of the last intent that counted. ``leave_time``:
    monotonic seconds when it left or failed. ``announced_dead``: SWIM's dead message about it was its own, which a
    member that crashes never sends. ``tied_leave_ltime``: Lamport time of a leave intent that did not count, because
    ``status_ltime`` had that value already."""

    name: str
    address: bytes
    port: int
    tags: dict[str, str]
    status: int = NONE
    versions: bytes = b""
    status_ltime: int = 0
    leave_time: float = 0.0
    announced_dead: bool = False
    tied_leave_ltime: int | None = None

    @property
    def address_text(self) -> str:
        return address_text(self.address)

    @property
    def status_name(self) -> str:
        return STATUS_NAMES[self.status]

    @property
    def all_versions(self) -> tuple[int, ...]:
        """Protocol min, max and current, then the same for the delegate; 0 if unknown."""
        return tuple(self.versions[:6].ljust(6, b"\0"))
