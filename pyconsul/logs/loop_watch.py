"""Detects when the event loop was blocked: for how long, and by which code.

A timer on the loop fires forty times a second. If it is late, nothing else could run meanwhile, neither heartbeats nor
requests. To find the code responsible, each tick postpones a signal (an alarm). If the loop is blocked, the signal
interrupts the main thread, and the handler records the call stack. Only processor time of the loop's thread counts, not
pauses of the process or waiting for a processor. Therefore waiting for a disk or a lock is not detected.
"""

from __future__ import annotations

import asyncio
import logging
import signal
import time
from pathlib import Path
from types import CodeType, FrameType
from typing import NamedTuple

from pyconsul.system.log import pairs

BEAT_SECONDS = 0.025
LIMIT_SECONDS = 0.05
"""No input may keep the loop for longer."""
TOLD_EVERY_SECONDS = 1.0
MESSAGE = "The event loop was blocked"
PLACES_MAX = 8


class Moment(NamedTuple):
    """Two times in seconds: the clock's, and the processor time of the loop's thread."""

    now: float
    computed: float


class Block(NamedTuple):
    """A time during which the loop was blocked. ``doing``: the innermost calls, if the signal saw any."""

    seconds: float
    doing: str


class BlockCount:
    """Decides which late ticks count as blocks. Has no clock of its own."""

    def __init__(self, start: Moment) -> None:
        self.count = 0
        self.longest_seconds = 0.0
        self._last = start
        self._untold: Block | None = None
        self._untold_count = 0
        self._told = start.now - TOLD_EVERY_SECONDS

    def beat(self, moment: Moment, doing: str) -> None:
        """Handles a tick. ``doing``: the calls seen since the last one."""
        last, self._last = self._last, moment
        seconds = min(moment.now - last.now - BEAT_SECONDS, moment.computed - last.computed)
        if seconds < LIMIT_SECONDS:
            return
        self.count += 1
        self._untold_count += 1
        self.longest_seconds = max(self.longest_seconds, seconds)
        if self._untold is None or seconds > self._untold.seconds:
            self._untold = Block(seconds, doing)

    def take(self, now: float) -> tuple[Block, int] | None:
        """The longest block since the last report, and the number of blocks; at most once a second."""
        block = self._untold
        if block is None or now - self._told < TOLD_EVERY_SECONDS:
            return None
        count, self._untold_count = self._untold_count, 0
        self._untold, self._told = None, now
        return block, count


class LoopWatch:
    """Watches the running event loop, which must be in the main thread, from ``start`` to ``stop``."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._loop = asyncio.get_running_loop()
        self._doing = ""
        self._timer: asyncio.TimerHandle | None = None
        self.blocks = BlockCount(_measure())

    def start(self) -> None:
        signal.signal(signal.SIGALRM, self._look)
        self._wait()

    def stop(self) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0)
        if self._timer is not None:
            self._timer.cancel()

    def _wait(self) -> None:
        self._timer = self._loop.call_later(BEAT_SECONDS, self._beat)
        signal.setitimer(signal.ITIMER_REAL, BEAT_SECONDS + LIMIT_SECONDS / 2)

    def _beat(self) -> None:
        moment = _measure()
        doing, self._doing = self._doing, ""
        self.blocks.beat(moment, doing)
        found = self.blocks.take(moment.now)
        if found is not None:
            block, count = found
            told = {"ms": round(block.seconds * 1000), "in": block.doing, "count": count}
            self._logger.warning(MESSAGE, extra=pairs(**told))
        self._wait()

    def _look(self, number: int, frame: FrameType | None) -> None:
        places: list[str] = []
        while frame is not None and len(places) < PLACES_MAX:
            places.append(_place(frame.f_code, frame.f_lineno))
            frame = frame.f_back
        self._doing = " < ".join(places)


def _measure() -> Moment:
    return Moment(time.monotonic(), time.thread_time())


def _place(code: CodeType, line: int) -> str:
    path = Path(code.co_filename)
    return f"{code.co_qualname}({path.parent.name}/{path.name}:{line})"
