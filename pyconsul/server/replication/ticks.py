"""Converts elapsed time into ticks, the Raft core's unit of time."""

from collections.abc import Callable

LATE_TICKS_MAX = 1.5
"""How long after the last tick the next one counts as overdue."""


class Ticks:
    """A counter of elapsed ticks, including those missed while the event loop was late or the process was paused."""

    __slots__ = ("_last", "_now", "_rest", "_seconds", "late_from")

    def __init__(self, now: Callable[[], float], seconds: float) -> None:
        self._now = now
        self._seconds = seconds
        self._last = now()
        self.late_from = 0.0
        """The time from which the next tick is overdue, so the process may have been paused. 0 before ``start``."""
        self._rest = 0.0  # The fraction of a tick that has not been counted yet.

    def start(self) -> None:
        self._set(self._now())

    def count(self) -> int:
        """Returns the number of ticks since the last call, but at least 1."""
        now = self._now()
        elapsed = (now - self._last) / self._seconds + self._rest
        self._set(now)
        ticks = max(1, int(elapsed))
        self._rest = max(0.0, elapsed - ticks)
        return ticks

    def _set(self, now: float) -> None:
        self._last = now
        self.late_from = now + LATE_TICKS_MAX * self._seconds
