"""The network coordinates that this member knows: its own, and those of members that answered a probe."""

from __future__ import annotations

from pyconsul.gossip.coordinate import Coordinate, CoordinateClient, decode_coordinate
from pyconsul.system.clock import Random

REMEMBERED_MAX = 65536


class Coordinates:
    def __init__(self, random: Random) -> None:
        self.others: dict[str, Coordinate] = {}
        self._client = CoordinateClient(random)

    @property
    def own(self) -> Coordinate:
        return self._client.coordinate

    @property
    def resets(self) -> int:
        """How often our own coordinate had to start anew."""
        return self._client.resets

    def learn(self, name: str, payload: bytes, seconds: float, is_member: bool) -> None:
        """``payload``: what the node answered to a probe after so many seconds. Raises DecodeError."""
        other = decode_coordinate(payload)
        if other is None:
            return
        self._client.update(name, other, seconds)
        if is_member and len(self.others) < REMEMBERED_MAX:
            self.others[name] = other

    def forget(self, name: str) -> None:
        self.others.pop(name, None)
        self._client.forget(name)
