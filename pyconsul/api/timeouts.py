"""Lets long timeouts share the event loop's timers.

Starting and cancelling a timer of the event loop costs as much as serving a small response.
"""

import asyncio
from collections.abc import Callable

from pyconsul.system.failures import call_each

STEP_SECONDS = 0.125
"""The granularity of shared timers, and so the most by which a shared timeout is extended."""
SHARED_FROM_SECONDS = 4.0

Expired = Callable[[], None]


class Timeouts:
    """A set of timeouts in which the long ones that expire within the same ``STEP_SECONDS`` share one timer."""

    __slots__ = ("_timers",)

    def __init__(self) -> None:
        self._timers: dict[float, tuple[asyncio.TimerHandle, dict[Expired, None]]] = {}

    def start(self, seconds: float, expired: Expired) -> float:
        """Schedules a call of ``expired`` after ``seconds``, and returns the deadline, which ``cancel`` needs."""
        loop = asyncio.get_running_loop()
        due = loop.time() + seconds
        if seconds >= SHARED_FROM_SECONDS:
            due = (due // STEP_SECONDS + 1) * STEP_SECONDS
        timer = self._timers.get(due)
        if timer is None:
            timer = self._timers[due] = loop.call_at(due, self._expire, due), {}
        timer[1][expired] = None
        return due

    def cancel(self, due: float, expired: Expired) -> None:
        """Cancels a timeout. Does nothing if the timeout has already expired or been cancelled."""
        timer = self._timers.get(due)
        if timer is not None:
            handle, waiting = timer
            waiting.pop(expired, None)
            if not waiting:
                handle.cancel()
                del self._timers[due]

    def _expire(self, due: float) -> None:
        call_each(self._timers.pop(due)[1])
