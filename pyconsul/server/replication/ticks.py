"""Time in ticks, the unit of the Raft core."""

from __future__ import annotations

from collections.abc import Callable

LATE_TICKS_MAX = 1.5
"""How long after the last tick the next one counts as overdue."""


class Ticks:
    """Counts the ticks that have passed, also when the event loop was late or the process was paused."""

    __slots__ = ("_last", "_now", "_rest", "_seconds", "late_from")

    def __init__(self, now: Callable[[], float], seconds: float) -> None:
        self._now = now
        self._seconds = seconds
        self._last = now()
        self.late_from = 0.0
        """When the next tick becomes overdue: the process may have been paused. Before ``start``, it always is."""
        self._rest = 0.0  # the fraction of a tick that was not counted yet

    def start(self) -> None:
        self._set(self._now())

    def count(self) -> int:
        """The ticks since the last call; at least 1."""
        now = self._now()
        elapsed = (now - self._last) / self._seconds + self._rest
        self._set(now)
        ticks = max(1, int(elapsed))
        self._rest = max(0.0, elapsed - ticks)
        return ticks

    def _set(self, now: float) -> None:
        self._last = now
        self.late_from = now + LATE_TICKS_MAX * self._seconds
