"""Decides whether a message that could repeat endlessly is logged: only once, or once per interval."""

from collections.abc import Hashable
from math import inf


class LogThrottle:
    """Allows one message about each subject every ``seconds``, or by default only one ever.

    With ``burst``, that many messages are allowed in the interval that the first one begins. At most ``subjects_max``
    subjects have an interval at a time, and while that many do, no other subject is allowed. The throttle reads no
    clock: if it has an interval, the caller passes the monotonic time as ``now``.
    """

    def __init__(self, seconds: float = inf, subjects_max: float = inf, burst: int = 1) -> None:
        self._seconds = seconds
        self._subjects_max = subjects_max
        self._burst = burst
        self._intervals: dict[Hashable, tuple[float, int]] = {}
        """For each subject: when its interval ends, and how many more messages are allowed until then."""

    @property
    def is_full(self) -> bool:
        return len(self._intervals) >= self._subjects_max

    def would_allow(self, subject: Hashable = None, *, now: float = 0.0) -> bool:
        """Returns whether a message about ``subject`` may be logged now, without counting it."""
        end, left = self._intervals.get(subject, (now, 0))
        if now < end:
            return left > 0
        if self._seconds < inf:
            # The copy keeps another thread's call from changing the dictionary during the iteration.
            self._intervals = {key: value for key, value in self._intervals.copy().items() if now < value[0]}
        return not self.is_full

    def allows(self, subject: Hashable = None, *, now: float = 0.0) -> bool:
        """Returns whether a message about ``subject`` is to be logged now, and if so, counts it."""
        if not self.would_allow(subject, now=now):
            return False
        end, left = self._intervals.get(subject, (now + self._seconds, self._burst))
        self._intervals[subject] = end, left - 1
        return True
