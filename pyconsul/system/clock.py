"""Clock and randomness as injected dependencies, so that tests and the simulator can replace them."""

import random as _random
import time as _time
import uuid
from collections.abc import Hashable, Iterable, Sequence
from typing import Protocol

GRACE_SECONDS = 3600.0
"""How long irreversible actions that depend on the wall clock are delayed, in case the clock is temporarily wrong.

The delay does not help in these cases:

- An agent that starts with its clock ahead takes the saved update of a TTL check as expired.
- A leader whose clock is ahead issues certificates that are not valid yet. Their agents renew them within an hour.
- If the CA's root is rotated while the clock is behind, the next leader removes the old root early.
- If the root is rotated while the clock is outside its lifetime, it does not cross-sign the new root.
- A clock that jumps ahead may make one ``snapshot agent`` delete the unfinished file of another, which then retries.
"""


class Clock(Protocol):
    """A source of time, in seconds. ``monotonic`` never jumps, whereas ``wall``, the Unix time, may."""

    def monotonic(self) -> float: ...

    def wall(self) -> float: ...

    def cpu(self) -> float:
        """Returns the CPU time that this process has used."""


class Random(Protocol):
    """The subset of ``random.Random`` that pyconsul uses. It is injected so that tests can pass a seeded generator."""

    def random(self) -> float: ...

    def uniform(self, a: float, b: float) -> float: ...

    def randint(self, a: int, b: int) -> int: ...

    def randrange(self, stop: int, /) -> int: ...

    def choice[T](self, seq: Sequence[T]) -> T: ...

    def sample[T](self, population: Sequence[T], k: int) -> list[T]: ...

    def shuffle[T](self, x: list[T]) -> None: ...

    def getrandbits(self, k: int) -> int: ...


class SystemClock:
    """The machine's clocks."""

    # The functions are bound directly, without wrapper methods, because every request calls them.
    monotonic = staticmethod(_time.monotonic)
    wall = staticmethod(_time.time)
    cpu = staticmethod(_time.process_time)


class GracePeriod[K: Hashable]:
    """Delays the expiry of items by the wall clock, in case that clock is temporarily wrong.

    An item counts as overdue only after it has been due at every check for ``seconds`` of monotonic time.
    """

    def __init__(self, clock: Clock, seconds: float = GRACE_SECONDS) -> None:
        self._clock = clock
        self._seconds = seconds
        self._due_since: dict[K, float] = {}

    def overdue(self, due: Iterable[K]) -> list[K]:
        """Returns the items in ``due`` that have been due for the whole grace period.

        ``due`` must list all items that are currently due. The grace period of an item that is missing from it starts
        over.
        """
        now = self._clock.monotonic()
        self._due_since = {key: self._due_since.get(key, now) for key in due}
        return [key for key, since in self._due_since.items() if now - since >= self._seconds]

    def reset(self) -> None:
        """Forgets since when each item has looked expired by the wall clock, so that its grace period starts over.

        Call it when the regular calls of ``overdue`` resume after a pause, as when a server becomes the leader again.
        The wall clock may have been correct during the pause, so the items may not have looked expired all along.
        """
        self._due_since = {}


def system_random() -> Random:
    """Returns a randomly seeded generator. It is not suitable for secrets, which need the ``secrets`` module."""
    return _random.Random()


def random_uuid() -> str:
    """Returns a version 4 UUID as 36 lower-case characters, the form of session, node and event IDs."""
    return str(uuid.uuid4())
