"""The coordinate cache: this member's network coordinate, and those of members that acked a probe."""

from pyconsul.gossip.coordinate import CoordinateClient, VivaldiCoordinate, decode_coordinate
from pyconsul.system.clock import Random

CACHED_MAX = 65536


class Coordinates:
    def __init__(self, random: Random) -> None:
        self.others: dict[str, VivaldiCoordinate] = {}
        self._client = CoordinateClient(random)

    @property
    def own(self) -> VivaldiCoordinate:
        return self._client.coordinate

    @property
    def resets(self) -> int:
        """How often this member's coordinate was reset."""
        return self._client.resets

    def observe(self, name: str, payload: bytes, seconds: float, is_member: bool) -> None:
        """Updates the coordinates from an ack's ``payload`` and its round-trip time. Raises DecodeError."""
        other = decode_coordinate(payload)
        if other is None:
            return
        self._client.update(name, other, seconds)
        if is_member and len(self.others) < CACHED_MAX:
            self.others[name] = other

    def forget(self, name: str) -> None:
        self.others.pop(name, None)
        self._client.forget(name)
