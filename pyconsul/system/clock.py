"""Clock and randomness as injected dependencies, so that tests and the simulator can replace them."""

from __future__ import annotations

import random as _random
import time as _time
import uuid
from collections.abc import Hashable, Iterable, Sequence
from typing import Generic, Protocol, TypeVar

T = TypeVar("T")
K = TypeVar("K", bound=Hashable)

GRACE_SECONDS = 3600.0
"""How long the wall clock may be wrong without consequences that cannot be undone."""


class Clock(Protocol):
    """Seconds as floats. ``monotonic`` never jumps; ``wall`` is seconds since 1970 and may."""

    def monotonic(self) -> float: ...

    def wall(self) -> float: ...

    def cpu(self) -> float:
        """The processor time that this process has used."""


class Random(Protocol):
    """The subset of ``random.Random`` that the cores need, so that a seeded one can stand in."""

    def random(self) -> float: ...

    def uniform(self, a: float, b: float) -> float: ...

    def randint(self, a: int, b: int) -> int: ...

    def randrange(self, stop: int, /) -> int: ...

    def choice(self, seq: Sequence[T]) -> T: ...

    def sample(self, population: Sequence[T], k: int) -> list[T]: ...

    def shuffle(self, x: list[T]) -> None: ...

    def getrandbits(self, k: int) -> int: ...


class SystemClock:
    """The machine's clocks."""

    # No wrappers: these are called for every request.
    monotonic = staticmethod(_time.monotonic)
    wall = staticmethod(_time.time)
    cpu = staticmethod(_time.process_time)


class GracePeriod(Generic[K]):
    """Delays what the wall clock says is due, until it has said so at every check for a while of monotonic time."""

    def __init__(self, clock: Clock, seconds: float = GRACE_SECONDS) -> None:
        self._clock = clock
        self._seconds = seconds
        self._due_since: dict[K, float] = {}

    def overdue(self, due: Iterable[K]) -> list[K]:
        """Takes all that is due now, and returns those whose grace period is over. All others are forgotten."""
        now = self._clock.monotonic()
        self._due_since = {key: self._due_since.get(key, now) for key in due}
        return [key for key, since in self._due_since.items() if now - since >= self._seconds]

    def reset(self) -> None:
        """Call it when the checks resume after a pause, in which the wall clock may have been right."""
        self._due_since = {}


def system_random() -> Random:
    """A randomly seeded generator. Not for secrets: those come from ``secrets``."""
    return _random.Random()


def seeded_random(seed: int) -> Random:
    """A deterministic generator, for tests and simulation."""
    return _random.Random(seed)


def random_uuid() -> str:
    """A version 4 UUID, 36 lower-case characters (as session, node and event ids are)."""
    return str(uuid.uuid4())
