"""Long timeouts share their timers: to start and cancel one of the event loop costs as much as a small response."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyconsul.system.failures import call_each

STEP_SECONDS = 0.125
"""A shared timeout expires up to this much later."""
SHARED_FROM_SECONDS = 4.0

Expired = Callable[[], None]


class Timeouts:
    """One timer for each step of time in which a timeout expires."""

    __slots__ = ("_timers",)

    def __init__(self) -> None:
        self._timers: dict[float, tuple[asyncio.TimerHandle, dict[Expired, None]]] = {}

    def start(self, seconds: float, expired: Expired) -> float:
        """Calls ``expired`` after that time. Returns when that is, for ``cancel``."""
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
        """Does nothing if it has expired, or was cancelled before."""
        timer = self._timers.get(due)
        if timer is not None:
            handle, waiting = timer
            waiting.pop(expired, None)
            if not waiting:
                handle.cancel()
                del self._timers[due]

    def _expire(self, due: float) -> None:
        call_each(self._timers.pop(due)[1])
