"""Detects when the event loop was blocked: for how long, and by which code.

A timer on the loop ticks forty times a second. If a tick is late, nothing else could run meanwhile, neither heartbeats
nor requests. To find the code responsible, each tick postpones a SIGALRM. If the loop is blocked, the signal interrupts
the main thread, and the handler records the call stack. Only CPU time of the loop's thread counts, not pauses of the
process or waiting for a CPU. Therefore waiting for a disk or a lock is not detected.

While the loop is nearly idle, the ticks are suspended. The kernel's profiling timer (SIGPROF), which counts only CPU
time, requests the next tick as soon as the process does some work.
"""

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
"""The duration from which a blocked event loop is reported. No input should be able to block the loop this long."""
IDLE_SHARE = 0.05
"""The loop counts as idle if it has used less than this fraction of a core since the last tick."""
RESUME_CPU_SECONDS = 0.0001
"""The CPU time after which the suspended watchdog ticks again. Linux rounds it up to two jiffies, 2 to 20 ms."""
COUNTDOWN_SECONDS = 86400.0
"""The value with which the profiling timer restarts after firing. What remains of it shows the CPU time used since."""
REPORT_INTERVAL_SECONDS = 1.0
MESSAGE = "The event loop was blocked"
FRAMES_MAX = 8


class ClockSample(NamedTuple):
    """A sample of two clocks, in seconds: monotonic time, and the CPU time of the loop's thread."""

    now: float
    cpu_time: float


class Stall(NamedTuple):
    """A period during which the event loop was blocked. ``stack`` names the innermost calls, if any were sampled."""

    seconds: float
    stack: str


class StallCounter:
    """Counts stalls of the event loop, judging by how late the watchdog's timer ticks. The caller supplies the
    times.
    """

    def __init__(self, start: ClockSample) -> None:
        self.count = 0
        self.longest_seconds = 0.0
        self.is_idle = False
        """Whether the loop used little CPU time before the last tick, and no stall remains to be reported."""
        self._last = start
        self._unreported: Stall | None = None
        self._unreported_count = 0
        self._reported_seconds = start.now - REPORT_INTERVAL_SECONDS

    def tick(self, moment: ClockSample, stack: str, late_seconds_max: float = math.inf) -> None:
        """Records a tick of the watchdog's timer, and counts a stall if the tick came too late.

        ``stack`` holds the calls sampled since the previous tick. ``late_seconds_max`` caps the stall's duration: after
        the timer was suspended, it is the CPU time used since the tick was requested.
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
        """Returns the longest stall and the number of stalls since the last report.

        Returns None if there was no stall, or if the last report is less than a second old.
        """
        block = self._unreported
        if block is None or now - self._reported_seconds < REPORT_INTERVAL_SECONDS:
            return None
        count, self._unreported_count = self._unreported_count, 0
        self._unreported, self._reported_seconds = None, now
        return block, count


class LoopWatchdog:
    """Watches the running event loop, which must be in the main thread, from ``start`` to ``stop``.

    ``on_tick`` is called often while the event loop has work, and not at all while it is idle.
    """

    def __init__(self, logger: logging.Logger, on_tick: Callable[[], None]) -> None:
        self._on_tick = on_tick
        self._logger = logger
        self._loop = asyncio.get_running_loop()
        self._stack = ""
        self._timer: asyncio.Handle | None = None
        """The handle of the next tick, or None while the watchdog is suspended because the loop is idle."""
        self.stalls = StallCounter(_measure())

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
        """Handles SIGPROF by scheduling a tick of the suspended watchdog.

        It also samples the stack: if a long C call is blocking the loop, Python runs this handler only after that call
        has returned.
        """
        if self._timer is None:
            self._timer = self._loop.call_soon_threadsafe(self._tick_after_suspension, time.thread_time())
            self._sample_stack(number, frame)
            signal.setitimer(signal.ITIMER_REAL, LIMIT_SECONDS / 2)

    def _tick_after_suspension(self, handled_cpu_time: float) -> None:
        """Runs the first tick after an idle period, counting only the CPU time since SIGPROF towards a stall.

        It uses the larger of two measurements. The thread's CPU time since the signal handler ran is exact. The
        profiling timer is only sampled, but includes any C call that delayed the handler.
        """
        left, _ = signal.setitimer(signal.ITIMER_PROF, 0)
        # The profiling timer starts at RESUME_CPU_SECONDS, and restarts at the far larger COUNTDOWN_SECONDS when it
        # fires. So a small remainder means that it has not fired, and that another process sent the SIGPROF.
        has_fired = left > COUNTDOWN_SECONDS / 2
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
        self._on_tick()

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
