"""Finds the changes in the key history that are older than ``key_history.max_age``.

The wall clock may be wrong now, or may have been wrong when a change got its timestamp.
"""

import logging
from collections import deque

from pyconsul.model.history import Gap
from pyconsul.state.history.limits import expired
from pyconsul.state.store import Store
from pyconsul.system.clock import GRACE_SECONDS, Clock
from pyconsul.system.log import pairs

STEP_SECONDS_MAX = 3600
"""The upper bound on the granularity of the age limit, which is otherwise a tenth of ``key_history.max_age``."""
JUMP_SECONDS = 60.0
"""The largest jump of the wall clock that is not logged."""


class HistoryExpiry:
    """Decides which changes in the key history have expired, during one term of leadership.

    Call ``due`` regularly: each call takes a reading of the clocks.

    Dropping a change cannot be undone, so no single reading decides it. The wall clock must show the change as expired
    throughout a grace period: ``GRACE_SECONDS`` of monotonic time, or ``max_age`` if that is shorter.

    - If the clock jumps ahead, the current time is taken to be the earliest that any reading in the grace period
      implies.
    - A new leader's clock may be ahead already, so the leader drops nothing during its first grace period.
    - A change that was stamped too early stays until all changes with a smaller index have expired.
    - A change that was stamped in the future holds back no others, and is dropped when a later change expires.
    - If the clock is set back, changes stay longer. The size limit does not depend on the clock.
    """

    def __init__(self, clock: Clock, logger: logging.Logger, max_age_seconds: float) -> None:
        self._clock = clock
        self._logger = logger
        self._max_age_seconds = max_age_seconds
        self._grace_seconds = min(GRACE_SECONDS, max_age_seconds)
        self._step_seconds = max(1.0, min(STEP_SECONDS_MAX, max_age_seconds / 10))
        self._offsets: deque[tuple[float, float]] = deque()
        """The readings of the last grace period: a monotonic time, and how far the wall clock was ahead of it."""
        self._indexes: deque[tuple[float, int]] = deque()
        """The readings of the last ``max_age``: a monotonic time, and the index of the state at that time."""
        self._has_warned = False

    def due(self, store: Store) -> Gap | None:
        """Reads the clocks, and returns the range of changes to drop now, or None."""
        now, wall, offsets = self._clock.monotonic(), self._clock.wall(), self._offsets
        self._record(now, wall - now, store.state_index)
        earliest = now + min(offset for _, offset in offsets)
        is_observed = now - offsets[0][0] >= self._grace_seconds
        if is_observed and wall - earliest <= JUMP_SECONDS:
            self._has_warned = False
        elif not self._has_warned and self._expired(store, wall - 2 * self._step_seconds, wall):
            self._has_warned = True
            self._logger.warning(
                "by this server's clock, changes in the history of keys are past key_history.max_age. They are dropped "
                "after a grace period: correct the clock if it is wrong",
                extra=pairs(grace=f"{self._grace_seconds:g}s"),
            )
        return self._expired(store, earliest, wall) if is_observed else None

    def _record(self, now: float, offset: float, index: int) -> None:
        offsets, indexes = self._offsets, self._indexes
        if offsets and abs(jump := offset - offsets[-1][1]) > JUMP_SECONDS:
            self._logger.warning(
                "the clock has jumped: times in the history of keys may be wrong", extra=pairs(seconds=round(jump))
            )
        offsets.append((now, offset))
        if not indexes or now - indexes[-1][0] >= self._step_seconds:
            indexes.append((now, index))
        for readings, seconds in ((offsets, self._grace_seconds), (indexes, self._max_age_seconds)):
            while len(readings) > 1 and now - readings[1][0] >= seconds:
                readings.popleft()

    def _expired(self, store: Store, at_seconds: float, wall: float) -> Gap | None:
        """Returns the range of changes that have expired at the wall time ``at_seconds``, or None.

        A change that this leader saw arrive must have reached ``max_age`` by the monotonic clock, too.
        """
        oldest_seconds = (at_seconds - self._max_age_seconds) // self._step_seconds * self._step_seconds
        return expired(store.history, int(oldest_seconds * 1000), int(wall * 1000), self._indexes[0][1])
