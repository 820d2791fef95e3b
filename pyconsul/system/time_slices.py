"""Time slices: limits how long requests of clients and gossip of members may keep the event loop busy.

After 5 ms of such work, the rest waits for the next iteration of the loop. In between, the loop handles Raft messages,
timers, gossip and the disk, so a flood of requests cannot delay heartbeats (docs/decisions/0013-time-slices.md).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TypeVar

from pyconsul.system.clock import Clock

T = TypeVar("T")

SLICE_SECONDS = 0.005

BATCH_ROWS = 256
"""How many records are scanned or serialized in one step."""

Work = Callable[[], None]


def in_batches(rows: Sequence[T], work: Callable[[Sequence[T]], object]) -> Iterator[bytes]:
    """Calls ``work`` with all rows, in batches. Yields b"" (no output yet) before each batch, if there are several."""
    for begin in range(0, len(rows), BATCH_ROWS):
        if len(rows) > BATCH_ROWS:
            yield b""
        work(rows[begin : begin + BATCH_ROWS])


class TimeSlices:
    """A queue of time-sliced work. One per HTTP server, per connection of a client agent, and per kind of gossip work.

    Before starting work, check ``is_over``. If it returns True, pass the work to ``later``. ``parent``: several queues
    share its time slice, one after the other.
    """

    __slots__ = ("_began", "_deadline", "_now", "_parent", "_paused", "_waiting", "began_s")

    def __init__(self, clock: Clock, parent: TimeSlices | None = None) -> None:
        self._now = clock.monotonic
        self._parent = parent
        self.began_s = 0.0
        """When the current time slice began, or the last one."""
        self._began = self._paused = False
        self._deadline = 0.0
        self._waiting: deque[Work] = deque()

    def is_over(self) -> bool:
        """Whether this iteration's time slice is used up, or other work is already queued."""
        if self._began or self._paused:
            return self._paused or bool(self._waiting) or self._now() >= self._deadline
        if self._parent is not None and self._parent.is_over():
            return True
        self._begin()
        return False

    def is_first(self) -> bool:
        """As ``not is_over()``, but only for the first work of an iteration."""
        return not (self._began or self.is_over())

    def later(self, work: Work) -> None:
        """Queues ``work`` for a later iteration. It must not raise."""
        self._waiting.append(work)
        if not self._began:
            self._begin()

    def end(self) -> None:
        """Ends this iteration's time slice early, for work that was just started and continues in the next one."""
        self._deadline = 0.0
        if self._parent is not None:
            self._parent.end()

    def hold(self) -> None:
        """Backpressure: pauses all work until ``release``."""
        self._paused = True

    def release(self) -> None:
        self._paused = False
        if self._waiting and not self._began:
            self._begin()

    async def next(self) -> None:
        """Waits for a later iteration and takes its whole time slice, for one large step."""
        granted = asyncio.get_running_loop().create_future()
        self.later(partial(self._grant, granted))
        await granted

    def _grant(self, granted: asyncio.Future[None]) -> None:
        if not granted.done():  # unless the waiter was cancelled
            granted.set_result(None)
            self.end()

    def _begin(self) -> None:
        self._began = True
        self.began_s = self._now()
        self._deadline = self.began_s + SLICE_SECONDS
        asyncio.get_running_loop().call_soon(self._next)

    def _next(self) -> None:
        if self._parent is not None and self._waiting and self._parent.is_over():
            self._parent.later(self._work)
        else:
            self._work()

    def _work(self) -> None:
        waiting = self._waiting
        self._began = False
        if self._paused or not waiting:
            return
        self._begin()
        while waiting and not self._paused:
            waiting.popleft()()
            if self._now() >= self._deadline:
                return
