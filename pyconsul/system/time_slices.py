"""Time slices: limits how long clients, client agents and gossip may keep the event loop busy.

After 5 ms of such work, the rest waits for the next iteration of the loop. In between, the loop handles Raft messages,
timers, gossip and the disk, so a flood of requests cannot delay heartbeats (docs/decisions/0013-time-slices.md).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TypeVar

from pyconsul.system.clock import Clock, SystemClock

T = TypeVar("T")

SLICE_SECONDS = 0.005

BATCH_ROWS = 256
"""How many records are scanned or serialized in one step."""
_CLOCK_EVERY_ROWS = 16

Work = Callable[[], None]


def in_batches(rows: Sequence[T], work: Callable[[Sequence[T]], object]) -> Iterator[bytes]:
    """Calls ``work`` with all rows, in batches. Yields b"" (no output yet) before each batch, if there are several."""
    for begin in range(0, len(rows), BATCH_ROWS):
        if len(rows) > BATCH_ROWS:
            yield b""
        work(rows[begin : begin + BATCH_ROWS])


async def in_steps(rows: Iterable[T]) -> AsyncIterator[T]:
    """The rows, for long work in a task. Yields to the event loop after a batch, or sooner if a time slice is over."""
    deadline = SystemClock.monotonic() + SLICE_SECONDS
    for number, row in enumerate(rows, 1):
        yield row
        if number % BATCH_ROWS == 0 or (number % _CLOCK_EVERY_ROWS == 0 and SystemClock.monotonic() >= deadline):
            await asyncio.sleep(0)
            deadline = SystemClock.monotonic() + SLICE_SECONDS


class TimeSlices:
    """A queue of time-sliced work. Before starting work, check ``is_over``. If it returns True, pass the work to
    ``later``.

    Without ``parent``, it has one time slice per iteration; there are only a few of those, such as one per port. With
    ``parent``, as for a connection, it takes turns with the parent's other work, and costs nothing while it waits.
    """

    __slots__ = (
        "_clock", "_deadline", "_now", "_parent", "_paused", "_root", "_scheduled", "_waiting", "_working",
        "began_seconds",
    )  # fmt: skip

    def __init__(self, clock: Clock, parent: TimeSlices | None = None) -> None:
        self._clock = clock
        self._now = clock.monotonic
        self._parent = parent
        self._root: TimeSlices | None = None if parent is None else parent._root or parent
        """The ancestor whose time slice this is. None, not ``self``: that would be a reference cycle."""
        self.began_seconds = 0.0
        """When the current time slice began, or the last one. Only without a parent."""
        self._scheduled = False
        """``_work`` is going to be called: by the parent, or else by the loop, and then a time slice is running."""
        self._paused = self._working = False
        self._deadline = 0.0
        self._waiting: deque[Work] = deque()

    def child(self) -> TimeSlices:
        """A new queue with this one as its parent."""
        return TimeSlices(self._clock, self)

    def is_over(self) -> bool:
        """Whether this iteration's time slice is used up, or other work is already queued."""
        if self._paused or self._waiting:
            return True
        parent = self._parent
        if parent is None:
            if self._scheduled:
                return self._now() >= self._deadline
            self._schedule()
            return False
        if self._working or parent._working:  # it has waited for its turn already
            return self._now() >= (self._root or self)._deadline
        return parent.is_over()

    def is_first(self) -> bool:
        """As ``not is_over()``, but only for the first work of an iteration."""
        return not ((self._root or self)._scheduled or self.is_over())

    def later(self, work: Work) -> None:
        """Queues ``work`` behind what is waiting. If it raises, the event loop logs that, and the rest goes on."""
        self._waiting.append(work)
        if not self._scheduled:
            self._schedule()

    def end(self) -> None:
        """Ends this iteration's time slice early, for work that was just started and continues in the next one."""
        (self._root or self)._deadline = 0.0

    def hold(self) -> None:
        """Backpressure: pauses all work until ``release``."""
        self._paused = True

    def release(self) -> None:
        self._paused = False
        if self._waiting and not self._scheduled:
            self._schedule()

    async def next(self) -> None:
        """Waits for a later iteration and takes its whole time slice, for one large step."""
        granted = asyncio.get_running_loop().create_future()
        self.later(partial(self._grant, granted))
        await granted

    def _grant(self, granted: asyncio.Future[None]) -> None:
        if not granted.done():  # unless the waiter was cancelled
            granted.set_result(None)
            self.end()

    def _schedule(self) -> None:
        self._scheduled = False  # if this raises, the next work tries again
        if self._parent is not None:
            self._parent.later(self._work)
        else:
            self.began_seconds = self._now()
            self._deadline = self.began_seconds + SLICE_SECONDS
            asyncio.get_running_loop().call_soon(self._work)
        self._scheduled = True

    def _work(self) -> None:
        waiting, root = self._waiting, self._root or self
        if self._paused or not waiting:
            self._scheduled = False
            return
        if root is self:
            self._schedule()
        self._working = True
        try:
            while waiting and not self._paused:
                waiting.popleft()()
                if self._now() >= root._deadline:
                    return
        finally:
            self._working = False
            if root is not self:
                self._scheduled = False
                if waiting and not self._paused:
                    self._schedule()
