"""Timers for network timeouts that do not count this agent's own delays, such as a late event loop or a long queue.

However long such a delay is, it uses up at most one step of a timeout, and the work that is already in the timer's
queue runs before the timer fires. So a busy agent does not blame its peers for its own backlog.
"""

import asyncio
from collections.abc import Callable

from pyconsul.system.time_slices import TimeSlices

TIMEOUT_STEPS = 5


class FairTicker:
    """A repeating timer that queues behind pending work, so that it slows down when the agent is overloaded.

    It waits for ``seconds``, then for its turn in ``time_slices``, calls ``tick``, and repeats until cancelled.
    """

    __slots__ = ("_seconds", "_tick", "_time_slices", "_timer")

    def __init__(self, time_slices: TimeSlices, seconds: float, tick: Callable[[], None]) -> None:
        self._time_slices = time_slices
        self._seconds = seconds
        self._tick: Callable[[], None] | None = tick
        self._timer: asyncio.TimerHandle | None = None
        self._wait()

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._tick = None

    def _wait(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._seconds, self._time_slices.later, self._fire)

    def _fire(self) -> None:
        if self._tick is not None:
            self._wait()
            self._tick()


def fair_timeout(time_slices: TimeSlices, seconds: float, expired: Callable[[], None]) -> FairTicker:
    """Starts a timeout that calls ``expired`` after ``seconds``, not counting this agent's own delays.

    The time is counted in several steps, between which the event loop reads the sockets. Cancel the returned ticker to
    stop the timeout.
    """
    steps = 0

    def step() -> None:
        nonlocal steps
        steps += 1
        if steps == TIMEOUT_STEPS:
            ticker.cancel()
            expired()

    ticker = FairTicker(time_slices, seconds / TIMEOUT_STEPS, step)
    return ticker
