"""Decides whether a message that could repeat endlessly is logged: only once, or once per interval."""

from collections.abc import Hashable
from math import inf


class LogThrottle:
    """Allows one message about each subject every ``seconds``, or by default only one ever.

    At most ``subjects_max`` subjects are muted at a time, and while that many are, no message is allowed. The throttle
    reads no clock: if it has an interval, the caller passes the monotonic time as ``now``.
    """

    def __init__(self, seconds: float = inf, subjects_max: float = inf) -> None:
        self._seconds = seconds
        self._subjects_max = subjects_max
        self._muted_until: dict[Hashable, float] = {}

    @property
    def is_full(self) -> bool:
        return len(self._muted_until) >= self._subjects_max

    def would_allow(self, subject: Hashable = None, *, now: float = 0.0) -> bool:
        """Returns whether a message about ``subject`` may be logged now, without muting the subject."""
        if now < self._muted_until.get(subject, now):
            return False
        if self._seconds < inf:
            # The copy keeps another thread's call from changing the dictionary during the iteration.
            self._muted_until = {each: end for each, end in self._muted_until.copy().items() if now < end}
        return not self.is_full

    def allows(self, subject: Hashable = None, *, now: float = 0.0) -> bool:
        """Returns whether a message about ``subject`` is to be logged now, and if so, mutes the subject."""
        if not self.would_allow(subject, now=now):
            return False
        self._muted_until[subject] = now + self._seconds
        return True
