"""Detects when the event loop was blocked: for how long, and by which code.

A timer on the loop fires forty times a second. If it is late, nothing else could run meanwhile, neither heartbeats nor
requests. To find the code responsible, each tick postpones a signal (an alarm). If the loop is blocked, the signal
interrupts the main thread, and the handler records the call stack. Only processor time of the loop's thread counts, not
pauses of the process or waiting for a processor. Therefore waiting for a disk or a lock is not detected.

While the loop is nearly idle, the timer is suspended. A block uses processor time, so the kernel's profiling timer,
which counts only that, requests the next tick.
"""

from __future__ import annotations

import asyncio
import logging
import math
import signal
import time
from collections.abc import Callable
from types import CodeType, FrameType
from typing import NamedTuple

from pyconsul.system.log import pairs

TICK_SECONDS = 0.025
LIMIT_SECONDS = 0.05
"""No input may block the loop for longer."""
IDLE_SHARE = 0.05
"""The loop is idle if it has used less of a core since the last tick."""
RESUME_CPU_SECONDS = 0.0001
"""The processor time after which an idle loop ticks. Linux rounds it up to two jiffies, 2 to 20 ms."""
COUNTDOWN_SECONDS = 86400.0
"""The profiling timer restarts with this value when it fires, and so tells the processor time since then."""
REPORT_INTERVAL_SECONDS = 1.0
MESSAGE = "The event loop was blocked"
FRAMES_MAX = 8


class ClockSample(NamedTuple):
    """A sample of two clocks, in seconds: monotonic time, and the CPU time of the loop's thread."""

    now: float
    cpu_time: float


class Stall(NamedTuple):
    """A period during which the loop was blocked. ``stack``: the innermost calls, if the signal caught any."""

    seconds: float
    stack: str


class StallCounter:
    """Decides which late ticks count as stalls. Has no clock of its own."""

    def __init__(self, start: ClockSample) -> None:
        self.count = 0
        self.longest_seconds = 0.0
        self.is_idle = False
        """Whether the loop has done little before the last tick, and no stall waits for its report."""
        self._last = start
        self._unreported: Stall | None = None
        self._unreported_count = 0
        self._reported_seconds = start.now - REPORT_INTERVAL_SECONDS

    def tick(self, moment: ClockSample, stack: str, late_seconds_max: float = math.inf) -> None:
        """Handles a tick. ``stack``: the calls sampled since the last one.

        ``late_seconds_max``: after a suspension, the processor time since the tick was requested.
        """
        last, self._last = self._last, moment
        elapsed, used = moment.now - last.now, moment.cpu_time - last.cpu_time
        seconds = min(elapsed - TICK_SECONDS, used, late_seconds_max)
        self.is_idle = used < IDLE_SHARE * elapsed and seconds < LIMIT_SECONDS and self._unreported is None
        if seconds < LIMIT_SECONDS:
            return
        self.count += 1
        self._unreported_count += 1
        self.longest_seconds = max(self.longest_seconds, seconds)
        if self._unreported is None or seconds > self._unreported.seconds:
            self._unreported = Stall(seconds, stack)

    def take(self, now: float) -> tuple[Stall, int] | None:
        """The longest stall since the last report, and the number of stalls; at most once a second."""
        block = self._unreported
        if block is None or now - self._reported_seconds < REPORT_INTERVAL_SECONDS:
            return None
        count, self._unreported_count = self._unreported_count, 0
        self._unreported, self._reported_seconds = None, now
        return block, count


class LoopWatchdog:
    """Watches the running event loop, which must be in the main thread, from ``start`` to ``stop``."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._loop = asyncio.get_running_loop()
        self._stack = ""
        self._timer: asyncio.Handle | None = None
        """None while it is suspended."""
        self.stalls = StallCounter(_measure())
        self.on_tick: Callable[[], None] = lambda: None

    def start(self) -> None:
        signal.signal(signal.SIGALRM, self._sample_stack)
        self._arm()
        signal.signal(signal.SIGPROF, self._resume)

    def stop(self) -> None:
        signal.signal(signal.SIGPROF, lambda *_: None)
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.setitimer(signal.ITIMER_REAL, 0)
        if self._timer is not None:
            self._timer.cancel()

    def _arm(self) -> None:
        self._timer = self._loop.call_later(TICK_SECONDS, self._tick)
        signal.setitimer(signal.ITIMER_REAL, TICK_SECONDS + LIMIT_SECONDS / 2)

    def _suspend(self) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0)
        self._timer = None
        signal.setitimer(signal.ITIMER_PROF, RESUME_CPU_SECONDS, COUNTDOWN_SECONDS)

    def _resume(self, number: int, frame: FrameType | None) -> None:
        """Python runs this handler only after a long call of C code has returned, so it samples the stack, too."""
        if self._timer is None:
            self._timer = self._loop.call_soon_threadsafe(self._tick_after_suspension, time.thread_time())
            self._sample_stack(number, frame)
            signal.setitimer(signal.ITIMER_REAL, LIMIT_SECONDS / 2)

    def _tick_after_suspension(self, handled_cpu_time: float) -> None:
        """The time since the signal was handled is exact. The timer's is only sampled, but includes a call of C."""
        left, _ = signal.setitimer(signal.ITIMER_PROF, 0)
        has_fired = left > COUNTDOWN_SECONDS / 2  # else the signal came from another process
        self._tick(max(time.thread_time() - handled_cpu_time, COUNTDOWN_SECONDS - left if has_fired else 0.0))

    def _tick(self, late_seconds_max: float = math.inf) -> None:
        moment = _measure()
        doing, self._stack = self._stack, ""
        self.stalls.tick(moment, doing, late_seconds_max)
        if self.stalls.is_idle:
            self._suspend()
        else:
            self._arm()
        found = self.stalls.take(moment.now)
        if found is not None:
            block, count = found
            fields = {"ms": round(block.seconds * 1000), "in": block.stack, "count": count}
            self._logger.warning(MESSAGE, extra=pairs(**fields))
        self.on_tick()

    def _sample_stack(self, number: int, frame: FrameType | None) -> None:
        frames: list[str] = []
        while frame is not None and len(frames) < FRAMES_MAX:
            frames.append(_frame_text(frame.f_code, frame.f_lineno))
            frame = frame.f_back
        self._stack = " < ".join(frames)


def _measure() -> ClockSample:
    return ClockSample(time.monotonic(), time.thread_time())


def _frame_text(code: CodeType, line: int) -> str:
    path = "/".join(code.co_filename.split("/")[-2:])
    return f"{code.co_qualname}({path}:{line})"
