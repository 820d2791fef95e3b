"""Chooses missing members to reconnect to: failed ones, and those from before a restart that were not seen since.

An agent joins through the first member that answers. If all agents restart during a partition, each joins the members
on its own side. Without further attempts, the two sides would stay separate for ever.
"""

from collections.abc import Iterable

import msgspec

from pyconsul.gossip.member import ALIVE, FAILED, Member, normal_address
from pyconsul.gossip.snapshot import Restored, parse_endpoint
from pyconsul.system.clock import Random


class ReconnectTarget(msgspec.Struct, frozen=True):
    """A member to reconnect to. ``address`` is a packed IP address of 4 or 16 bytes."""

    name: str
    address: bytes
    port: int


class Reconnect:
    """The members that are missing since this agent's restart, and the choice of whom to reconnect to.

    ``unseen`` names all nodes that were members before the restart and not since, including those that have left. This
    agent never tries its own name, because it is the first to join its own member list.
    """

    def __init__(self, restored: Restored) -> None:
        self._missing: dict[str, ReconnectTarget] = {}
        for name, text in {**restored.failed, **restored.nodes}.items():
            endpoint = parse_endpoint(text)
            if endpoint is not None:
                self._missing[name] = ReconnectTarget(name, *endpoint)
        self.unseen = {*self._missing, *restored.gone}

    def joined(self, name: str) -> None:
        self.unseen.discard(name)
        self.settle(name)

    def settle(self, name: str) -> bool:
        """Stops trying a member that has joined or left. Returns whether it was still missing."""
        return self._missing.pop(name, None) is not None

    def misses(self, name: str) -> ReconnectTarget | None:
        """Returns the address of a member that is missing since the restart, or None if it is not missing."""
        return self._missing.get(name)

    def give_up(self) -> list[str]:
        """Stops trying the members that were never seen again. Returns their names."""
        names = list(self._missing)
        self._missing.clear()
        self.unseen.clear()
        return names

    def target(self, members: Iterable[Member], random: Random) -> ReconnectTarget | None:
        """Picks a random failed or missing member to reconnect to, or returns None to skip this turn.

        Turns are skipped at random, so that the whole cluster makes about one attempt per such member and interval.
        """
        alive: set[tuple[bytes, int]] = set()
        gone: list[ReconnectTarget] = []
        for member in members:
            if member.status == ALIVE:
                alive.add((normal_address(member.address), member.port))
            elif member.status == FAILED:
                gone.append(ReconnectTarget(member.name, member.address, member.port))
        # Skip addresses that an alive member uses under another name.
        gone += [each for each in self._missing.values() if (each.address, each.port) not in alive]
        if not gone or random.random() > len(gone) / max(1, len(alive)):
            return None
        return random.choice(gone)
