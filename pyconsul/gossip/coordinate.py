"""Network coordinates, from which the round-trip time between any two members can be estimated.

Each member adjusts its coordinate when a probe is acked directly. Sources: Vivaldi (Dabek et al. 2004) with the height,
adjustment and gravity of "Network Coordinates in the Wild" (Ledlie et al. 2007).
"""

import math
from collections import deque
from collections.abc import Sequence

import msgspec

from pyconsul.errors import DecodeError
from pyconsul.gossip.fields import FLOAT, FLOATS
from pyconsul.gossip.msgpack_codec import pack, unpack_map
from pyconsul.system.clock import Random

DIMENSIONS = 8
ERROR_MAX = 1.5
HEIGHT_MIN = 1.0e-5
ERROR_WEIGHT = 0.25
FORCE_WEIGHT = 0.25
ADJUSTMENT_WINDOW = 20
LATENCY_SAMPLES = 3
GRAVITY_RHO = 150.0
ZERO = 1.0e-6
ROUND_TRIP_MAX = 10.0
PAYLOAD_VERSION = 1


class VivaldiCoordinate(msgspec.Struct, frozen=True):
    """A member's network coordinate. All values are in seconds, except ``error``, which has no unit (0 is certain)."""

    vector: tuple[float, ...] = (0.0,) * DIMENSIONS
    error: float = ERROR_MAX
    adjustment: float = 0.0
    height: float = HEIGHT_MIN

    @property
    def valid(self) -> bool:
        """Whether the vector has the expected number of dimensions, and all numbers are finite."""
        return len(self.vector) == DIMENSIONS and all(
            map(math.isfinite, (*self.vector, self.error, self.adjustment, self.height))
        )

    def encode(self) -> bytes:
        """Serializes the coordinate as the payload of an ack."""
        body = {"Adjustment": self.adjustment, "Error": self.error, "Height": self.height, "Vec": list(self.vector)}
        return bytes((PAYLOAD_VERSION,)) + pack(body)


def decode_coordinate(payload: bytes) -> VivaldiCoordinate | None:
    """Parses the coordinate in an ack's payload. Returns None if the payload is empty or has another version.

    Raises DecodeError if the coordinate is malformed or not finite.
    """
    if not payload or payload[0] != PAYLOAD_VERSION:
        return None
    body = unpack_map(payload[1:])
    coordinate = VivaldiCoordinate(
        FLOATS.load(body.get(b"Vec")),
        FLOAT.load(body.get(b"Error")),
        FLOAT.load(body.get(b"Adjustment")),
        FLOAT.load(body.get(b"Height")),
    )
    if not coordinate.valid:
        raise DecodeError("coordinate with infinite numbers or a wrong dimension")
    return coordinate


def raw_distance(a: VivaldiCoordinate, b: VivaldiCoordinate) -> float:
    return math.dist(a.vector, b.vector) + a.height + b.height


def distance(a: VivaldiCoordinate, b: VivaldiCoordinate) -> float:
    """Returns the estimated round-trip time between two coordinates, in seconds."""
    total = raw_distance(a, b)
    adjusted = total + a.adjustment + b.adjustment
    return adjusted if adjusted > 0 else total


class CoordinateClient:
    """The estimator of this member's coordinate. ``resets`` counts how often an invalid coordinate was reset."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._samples: deque[float] = deque([0.0] * ADJUSTMENT_WINDOW, ADJUSTMENT_WINDOW)
        self._latencies: dict[str, deque[float]] = {}
        self.coordinate = VivaldiCoordinate()
        self.resets = 0

    def forget(self, node: str) -> None:
        self._latencies.pop(node, None)

    def update(self, node: str, other: VivaldiCoordinate, seconds: float) -> None:
        """Adjusts this member's coordinate after a round trip to ``node``, whose coordinate is ``other``.

        Raises DecodeError for implausible values.
        """
        if not other.valid:
            raise DecodeError("bad coordinate")
        if not (0 <= seconds <= ROUND_TRIP_MAX):
            raise DecodeError(f"round trip of {seconds} s is out of range")
        seconds = self._median(node, seconds)
        self._vivaldi(other, seconds)
        self._adjust(other, seconds)
        self._apply_gravity()
        if not self.coordinate.valid:
            self.coordinate = VivaldiCoordinate()
            self._samples = deque([0.0] * ADJUSTMENT_WINDOW, ADJUSTMENT_WINDOW)
            self.resets += 1

    def _median(self, node: str, seconds: float) -> float:
        samples = self._latencies.setdefault(node, deque(maxlen=LATENCY_SAMPLES))
        samples.append(seconds)
        return sorted(samples)[len(samples) // 2]

    def _vivaldi(self, other: VivaldiCoordinate, seconds: float) -> None:
        mine = self.coordinate
        estimate = distance(mine, other)
        seconds = max(seconds, ZERO)
        relative_error = abs(estimate - seconds) / seconds
        weight = mine.error / max(mine.error + other.error, ZERO)
        error = min(ERROR_MAX, ERROR_WEIGHT * weight * relative_error + mine.error * (1 - ERROR_WEIGHT * weight))
        force = FORCE_WEIGHT * weight * (seconds - estimate)
        self.coordinate = self._apply_force(msgspec.structs.replace(mine, error=error), force, other)

    def _apply_force(self, mine: VivaldiCoordinate, force: float, other: VivaldiCoordinate) -> VivaldiCoordinate:
        """Applies a force to ``mine``, away from ``other``; a negative force pulls."""
        unit, length = self._direction(mine.vector, other.vector)
        vector = tuple(value + part * force for value, part in zip(mine.vector, unit, strict=True))
        height = mine.height
        if length > ZERO:
            height = max(HEIGHT_MIN, (mine.height + other.height) * force / length + mine.height)
        return msgspec.structs.replace(mine, vector=vector, height=height)

    def _direction(self, to: Sequence[float], start: Sequence[float]) -> tuple[list[float], float]:
        """Returns the unit vector and the distance from ``start`` to ``to``. Equal points get a random direction."""
        difference = [a - b for a, b in zip(to, start, strict=True)]
        length = math.hypot(*difference)
        if length > ZERO:
            return [value / length for value in difference], length
        difference = [self._random.random() - 0.5 for _ in difference]
        size = math.hypot(*difference)
        if size > ZERO:
            return [value / size for value in difference], 0.0
        return [1.0] + [0.0] * (DIMENSIONS - 1), 0.0

    def _adjust(self, other: VivaldiCoordinate, seconds: float) -> None:
        self._samples.append(seconds - raw_distance(self.coordinate, other))
        adjustment = sum(self._samples) / (2.0 * ADJUSTMENT_WINDOW)
        self.coordinate = msgspec.structs.replace(self.coordinate, adjustment=adjustment)

    def _apply_gravity(self) -> None:
        """Pulls the coordinate towards the origin, so that the cluster's coordinates do not drift away together."""
        origin = VivaldiCoordinate()
        estimate = distance(origin, self.coordinate)
        pull = estimate / GRAVITY_RHO
        # The square is written as a product, because ``**`` raises OverflowError where a product becomes infinite.
        self.coordinate = self._apply_force(self.coordinate, -pull * pull, origin)
