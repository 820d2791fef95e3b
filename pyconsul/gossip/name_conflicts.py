"""Tracks agents that claim the name of a member from another address.

Such a rival is no member, so the failure detector does not probe it. It is pinged here, and forgotten when it is
silent. The servers are told of it, so that each of them can name the conflict. docs/design/gossip.md, "Name conflicts".
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from pyconsul.gossip.address_change import AddressChange, is_same_server
from pyconsul.gossip.foreign import SERVER_ROLE
from pyconsul.gossip.member import endpoint_text
from pyconsul.gossip.messages import Ack, Alive, Nack, Ping
from pyconsul.gossip.serf_base import SerfBase
from pyconsul.system.limits import limit_reached

PING_SECONDS = 1.0
FIRST_PINGS = 3
"""How many pings a claim gets for its first ack. Most that get none are outdated: the node has moved."""
MISSED_PINGS_MAX = 10
REPEAT_PINGS = 60
"""After so many pings, the two agents tell the servers again, which may have been restarted."""
RIVALS_MAX = 256


class _Rival(msgspec.Struct):
    """``seq``: of all pings to it. ``pings_left``: until it is forgotten, unless it acks.

    ``change``: decides whether it is the same server at a new address. A rival gets only one such decision.
    """

    claim: Alive
    seq: int
    pings_left: int = FIRST_PINGS
    acks: int = 0
    change: AddressChange | None = None


class NameConflicts:
    """The rivals that this member has heard of, its own included."""

    def __init__(self, serf: SerfBase) -> None:
        self._serf = serf
        self._rivals: dict[tuple[str, bytes, int], _Rival] = {}

    def add(self, claim: Alive) -> None:
        """Records an alive message that was rejected for its address."""
        key = claim.node, claim.address, claim.port
        if (rival := self._rivals.get(key)) is not None:
            if claim.incarnation > rival.claim.incarnation:
                rival.claim = claim
                if rival.change is not None:
                    rival.change.claim = claim
            return
        if len(self._rivals) >= RIVALS_MAX:
            limit_reached("gossip.name_conflicts", RIVALS_MAX, "further ones are not tracked")
            return
        self._rivals[key] = _Rival(claim, self._serf.context.random.getrandbits(32))
        self._ping(key)

    def ack(self, ack: Ack) -> None:
        for rival in self._rivals.values():
            if rival.seq == ack.seq:
                is_own = rival.claim.node == self._serf.me
                if not rival.acks or (is_own and not rival.acks % REPEAT_PINGS):
                    self._tell_servers([rival.claim, self._serf.swim.own_claim()] if is_own else [rival.claim])
                if not rival.acks and not is_own:
                    self._begin_change(rival)
                rival.acks += 1
                rival.pings_left = MISSED_PINGS_MAX
            elif rival.change is not None:
                rival.change.ack(ack.seq)

    def nack(self, nack: Nack) -> None:
        for change in self._changes():
            change.nack(nack.seq)

    def stream_changed(self, stream: int, is_open: bool) -> None:
        """A stream of this member was accepted by its peer, or has ended."""
        for change in self._changes():
            change.stream_changed(stream, is_open)

    def _changes(self) -> Iterator[AddressChange]:
        return (rival.change for rival in self._rivals.values() if rival.change is not None)

    def _begin_change(self, rival: _Rival) -> None:
        serf, claim = self._serf, rival.claim
        node = serf.swim.nodes.get(claim.node)
        is_rival = self._is_rival(claim.node, claim.address, claim.port)
        if node is not None and is_rival and is_same_server(serf.members[claim.node], claim):
            rival.change = AddressChange(serf, node, claim, self._count_running)
            rival.change.start()

    def rivals(self, running: bool = False) -> Iterator[tuple[str, str]]:
        """Name and address of each rival. ``running``: only of those that have acked."""
        for key, rival in self._rivals.items():
            if (rival.acks or not running) and self._is_rival(*key):
                yield key[0], endpoint_text(*key[1:])

    def _is_rival(self, name: str, address: bytes, port: int) -> bool:
        """It is none any more when it has got the name, or when the member is reaped."""
        member = self._serf.members.get(name)
        return member is not None and (member.address, member.port) != (address, port)

    def _count_running(self, name: str) -> int:
        return sum(claimed == name for claimed, _ in self.rivals(running=True))

    def _ping(self, key: tuple[str, bytes, int]) -> None:
        rival, swim = self._rivals[key], self._serf.swim
        if not rival.pings_left or not self._is_rival(*key):
            del self._rivals[key]
            if rival.change is not None:
                rival.change.stop()
            return
        rival.pings_left -= 1
        name, address, port = key
        swim.send(address, port, [Ping(name, rival.seq, swim.config.address, swim.me, swim.config.port).encode()])
        self._serf.context.after(PING_SECONDS, lambda: self._ping(key))

    def _tell_servers(self, claims: list[Alive]) -> None:
        """The claim of a clone is not gossiped on. A server that gets it rejects it, too, and so knows the rival."""
        serf = self._serf
        for server in serf.members.of_role(SERVER_ROLE):
            node = serf.swim.nodes.get(server.name)
            if node is not None and node.alive and node.name != serf.me:
                serf.swim.send(node.address, node.port, [claim.encode() for claim in claims])
