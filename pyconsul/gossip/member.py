"""A member as SWIM tracks it (``SwimNode``, mutable) and as Serf exposes it (``Member``, immutable)."""

import ipaddress

import msgspec

from pyconsul.codec.host_port import join_host_port
from pyconsul.gossip.messages import STATE_ALIVE, STATE_DEAD, STATE_LEFT, STATE_SUSPECT, NodeState

# Status of a Serf member.
NONE, ALIVE, LEAVING, LEFT, FAILED = range(5)
STATUS_NAMES = ("none", "alive", "leaving", "left", "failed")

NAME_MAX = 256
"""The maximum length of a member's name."""
VERSIONS = bytes((1, 5, 2, 2, 5, 4))
"""Supported versions: memberlist protocol min, max, current, then Serf protocol min, max, current."""

_MAPPED_PREFIX = bytes(10) + b"\xff\xff"


def normal_address(address: bytes) -> bytes:
    """Unmaps an IPv4-mapped IPv6 address to 4 bytes. For dialling and display only: peers compare the raw bytes."""
    return address[12:] if len(address) == 16 and address.startswith(_MAPPED_PREFIX) else address


def address_text(address: bytes) -> str:
    """Formats a packed IP address in its usual notation, or in hex if its length is invalid."""
    address = normal_address(address)
    if len(address) == 4:
        # Formatting with the ``ipaddress`` module takes five times as long.
        return f"{address[0]}.{address[1]}.{address[2]}.{address[3]}"
    return str(ipaddress.ip_address(address)) if len(address) == 16 else address.hex()


def endpoint_text(address: bytes, port: int) -> str:
    return join_host_port(address_text(address), port)


class SwimNode:
    """SWIM's record of a member.

    ``state`` is one of the STATE constants, and ``state_change`` the monotonic time at which it last changed. Call
    ``update`` after changing any field, to refresh the cached encoding.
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
        """Sets the incarnation and the state, and caches the encoded record, since every join needs all records."""
        self.incarnation = incarnation
        if state != self.state:
            self.state, self.state_change = state, now
        self._encoded = self._encode()

    def encoded(self) -> bytes:
        """Returns the record, serialized for a push/pull."""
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
    """A member as Serf knows it.

    - ``status_ltime`` is the Lamport time of the last accepted join or leave intent.
    - ``leave_time`` is when the member left or failed, in monotonic seconds.
    - ``announced_dead`` says that the member sent SWIM's dead message itself, which it never does in a crash.
    - ``tied_leave_ltime`` is the Lamport time of a leave intent that was deferred because it equalled ``status_ltime``
      (member_status.py).
    """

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
        """The lowest, highest and current protocol version of memberlist, and then of Serf; 0 where unknown."""
        return tuple(self.versions[:6].ljust(6, b"\0"))
