"""Tracks *rivals*: agents that claim the name of a member from another address.

A rival is not a member, so the failure detector does not probe it. This module pings it, and forgets it when it stops
responding. The servers are informed, so that each can report the conflict. See docs/design/gossip.md, "Name conflicts".
"""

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
"""How often a conflicting address is pinged for its first ack. A silent one is usually a node's former address."""
MISSED_PINGS_MAX = 10
REPEAT_PINGS = 60
"""After this many acked pings, two agents with one name inform the servers again, which may have restarted."""
RIVALS_MAX = 256
"""How many agents that claim another's name are remembered. Others are refused too, but ``doctor`` cannot name them."""


class _Rival(msgspec.Struct):
    """An agent that claims a member's name from another address.

    All pings to it use the sequence number ``seq``. It is forgotten after ``pings_left`` more pings without an ack.
    ``change`` decides whether it is the same server at a new address; that is decided only once for each rival.
    """

    claim: Alive
    seq: int
    pings_left: int = FIRST_PINGS
    acks: int = 0
    change: AddressChange | None = None


class NameConflicts:
    """The known agents that claim a member's name from another address, including those that claim this member's."""

    def __init__(self, serf: SerfBase) -> None:
        self._serf = serf
        self._rivals: dict[tuple[str, bytes, int], _Rival] = {}

    def add(self, claim: Alive) -> None:
        """Records an alive message that was rejected because its name belongs to another address."""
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
        """Tells the probes of moved servers that an outgoing TCP connection was accepted, or has ended."""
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
        """Yields name and address of each agent that claims a member's name; with ``running``, only if it has acked."""
        for key, rival in self._rivals.items():
            if (rival.acks or not running) and self._is_rival(*key):
                yield key[0], endpoint_text(*key[1:])

    def _is_rival(self, name: str, address: bytes, port: int) -> bool:
        """Returns whether the name belongs to a member at another address.

        The conflict ends when this address takes over the name, or when the member is reaped.
        """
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
        """Sends conflicting alive messages directly to all live servers, because rejected messages are not gossiped.

        Each server rejects the conflicting message too, and thereby learns of the conflict.
        """
        serf = self._serf
        for server in serf.members.of_role(SERVER_ROLE):
            node = serf.swim.nodes.get(server.name)
            if node is not None and node.alive and node.name != serf.me:
                serf.swim.send(node.address, node.port, [claim.encode() for claim in claims])
