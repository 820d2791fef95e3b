"""Time slices: limits how long clients, client agents and gossip may keep the event loop busy.

After 5 ms of such work, the rest waits for the next iteration of the loop. In between, the loop handles Raft messages,
timers, gossip and the disk, so a flood of requests cannot delay heartbeats (docs/decisions/0013-time-slices.md).

Connections share the time by start-time fair queueing. Each has a virtual clock, which advances by the time that its
work takes. Those that have used no more than their share are served first, in order of arrival.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterable, Iterator, Sequence
from functools import partial
from heapq import heappop, heappush
from itertools import count
from typing import Any, TypeVar

from pyconsul.system.clock import Clock, SystemClock
from pyconsul.system.gil import next_step, share_gil

T = TypeVar("T")

SLICE_SECONDS = 0.005
"""Also the most credit that a connection can save up, and the most that one step is charged. So one step that was slow
by chance, for example because of a garbage collection, puts nobody in debt."""
FREE_SECONDS = 0.0001
"""Shorter work need not be charged."""
EARLY_STEPS = 8
"""A response of up to this many large steps does not wait for longer ones."""

BATCH_ROWS = 256
"""How many records are scanned or serialized in one step."""
_CLOCK_EVERY_ROWS = 16

Work = Callable[[], None]

_arrival = count().__next__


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
            await next_step()
            deadline = SystemClock.monotonic() + SLICE_SECONDS


class TimeSlices:
    """A queue of time-sliced work. Before starting work, check ``is_over``. If it returns True, pass the work to
    ``later``.

    Without ``parent``, it has one time slice per iteration; there are only a few of those, such as one per port. With
    ``parent``, as for a connection, it takes turns with the parent's other work, and costs nothing while it waits.
    ``address``: that connection's peer.
    """

    __slots__ = (
        "_clock", "_deadline", "_expensive", "_fair_seconds", "_large_steps", "_now", "_parent", "_passed_over",
        "_paused", "_root", "_scheduled", "_step_seconds", "_used_seconds", "_waiting", "_working", "address",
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
        self.address: str = "" if parent is None else parent.address
        self._waiting: deque[Work] = deque()
        self._expensive: list[tuple[float, int, Work]] = []
        """A heap by virtual time: the large steps, and the work of children in debt."""
        self._passed_over = False
        """``_expensive`` got nothing of the last time slice, so it comes first in the next."""
        self._fair_seconds = 0.0
        """The virtual time. A child is in debt while its ``_used_seconds`` exceeds it."""
        self._used_seconds = -SLICE_SECONDS
        self._large_steps, self._step_seconds = 0, 0.0
        """The number of large steps since it last had none for a round, and the virtual time of the latest."""

    def child(self) -> TimeSlices:
        """A new queue with this one as its parent."""
        return TimeSlices(self._clock, self)

    def is_over(self) -> bool:
        """Whether this iteration's time slice is used up, or other work is already queued."""
        if self._paused or self._waiting or self._expensive:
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

    def later_for(self, child: TimeSlices, work: Work) -> None:
        """Like ``child.later``, but faster: it bypasses the child's queue. ``work`` has to call ``child.charge``."""
        if child._used_seconds > self._fair_seconds:
            self._later_at(child._used_seconds, work)
            return
        self._waiting.append(work)
        if not self._scheduled:
            self._schedule()

    def _later_at(self, virtual_seconds: float, work: Work) -> None:
        heappush(self._expensive, (virtual_seconds, _arrival(), work))
        if not self._scheduled:
            self._schedule()

    def run(self, work: Callable[..., T], *arguments: Any) -> T:
        """Calls ``work`` now, and charges its time."""
        began = self._now()
        try:
            return work(*arguments)
        finally:
            if (seconds := self._now() - began) > FREE_SECONDS:
                self.charge(seconds)

    def charged(self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """The coroutine, with each of its steps passed to ``run``."""
        return _ChargedCoroutine(coroutine, self)

    def charge(self, seconds: float) -> None:
        """Counts time that was spent for this queue. Time that nobody else waited for is free."""
        parent = self._parent
        if parent is None or self._working:  # its whole turn is charged
            return
        seconds = min(seconds, SLICE_SECONDS)
        fair = parent._fair_seconds
        if parent._waiting or parent._expensive:
            self._used_seconds = min(max(self._used_seconds, fair - SLICE_SECONDS) + seconds, fair + SLICE_SECONDS)
        parent._advance(seconds)
        parent.charge(seconds)

    def _advance(self, seconds: float) -> None:
        """Advances the virtual time by well below an equal share, so that those who are always busy get into debt."""
        self._fair_seconds += seconds / (4 * (len(self._waiting) + len(self._expensive)) + 2)

    def end(self) -> None:
        """Ends this iteration's time slice early, for work that was just started and continues in the next one."""
        (self._root or self)._deadline = 0.0
        self.charge(FREE_SECONDS)  # for the further iteration
        share_gil()

    def hold(self) -> None:
        """Backpressure: pauses all work until ``release``."""
        self._paused = True

    def release(self) -> None:
        self._paused = False
        if (self._waiting or self._expensive) and not self._scheduled:
            self._schedule()

    async def next(self) -> None:
        """Waits for a later iteration and takes its whole time slice, for one large step. Cheap work goes first."""
        granted = asyncio.get_running_loop().create_future()
        self._later_at(self._fair_seconds + FREE_SECONDS, partial(self._grant, granted))
        await granted

    def _grant(self, granted: asyncio.Future[None]) -> None:
        if not granted.done():  # unless the waiter was cancelled
            granted.set_result(None)
            self.end()

    def _begin_slice(self) -> None:
        self.began_seconds = self._now()
        self._deadline = self.began_seconds + SLICE_SECONDS

    def _schedule(self, begins_slice: bool = True) -> None:
        self._scheduled = False  # if this raises, the next work tries again
        parent = self._parent
        if parent is None:
            if begins_slice:
                self._begin_slice()
            asyncio.get_running_loop().call_soon(self._work)
        elif self._waiting:
            parent.later_for(self, self._work)
        else:
            parent._later_at(self._time_of_large_step(parent), self._work)
        self._scheduled = True

    def _time_of_large_step(self, parent: TimeSlices) -> float:
        """The first steps after a pause go ahead. Later ones go round-robin, and count as a whole slice.

        Ordered by their exact times, similar requests would fall out of step, and lose a quarter to CPU cache misses.
        """
        fair = parent._fair_seconds
        self._large_steps = 1 if fair - self._step_seconds > SLICE_SECONDS else self._large_steps + 1
        if self._large_steps <= EARLY_STEPS:
            self._step_seconds = fair
            parent._advance(SLICE_SECONDS)  # or a flood of new connections would starve the later steps
            return fair - SLICE_SECONDS
        self._step_seconds = self._used_seconds = fair + SLICE_SECONDS
        return self._step_seconds

    def _work(self) -> None:
        if self._paused or not (self._waiting or self._expensive):
            self._scheduled = False
        elif self._root is None:
            self._begin_slice()
            try:
                self._work_until_over(self)
            finally:  # only now, so that the responses of this slice are sent before the next one begins
                self._schedule(begins_slice=False)
        else:
            try:
                self.run(self._work_until_over, self._root)
            finally:
                self._scheduled = False
                if (self._waiting or self._expensive) and not self._paused:
                    self._schedule()

    def _work_until_over(self, root: TimeSlices) -> None:
        waiting, expensive = self._waiting, self._expensive
        expensive_first, self._passed_over = self._passed_over, bool(expensive)
        now = self._now
        self._working = True
        try:
            if waiting and not expensive_first:  # only cheap work, so that its responses do not wait for the rest
                while True:
                    waiting.popleft()()
                    if not waiting or self._paused or now() >= root._deadline:
                        return
            while not self._paused:
                if waiting and not (expensive_first and expensive):
                    waiting.popleft()()
                elif expensive:
                    virtual_seconds, _, work = heappop(expensive)
                    if not waiting:  # out of turn, any advance would renew the credit of all who wait
                        self._fair_seconds = max(self._fair_seconds, virtual_seconds)
                    self._passed_over = False
                    work()
                else:
                    return
                if now() >= root._deadline:
                    return
        finally:
            self._working = False


class SerialSlices(TimeSlices):
    """The share of a connection that has one request at a time, and that is never paused with ``hold``.

    Such work needs no queue of its own to take turns with other connections. It waits directly in the parent's.
    """

    __slots__ = ()
    _parent: TimeSlices

    def later(self, work: Work) -> None:
        self._parent.later_for(self, partial(SerialSlices._take_turn, self, work))

    def _take_turn(self, work: Work) -> None:
        now = self._now
        began = now()
        self._working = True
        try:
            work()
        finally:
            self._working = False
            if (seconds := now() - began) > FREE_SECONDS:
                self.charge(seconds)


class _ChargedCoroutine(Coroutine[Any, Any, T], Generator[Any, Any, T]):
    __slots__ = ("_coroutine", "_time_slices")

    def __init__(self, coroutine: Coroutine[Any, Any, T], time_slices: TimeSlices) -> None:
        self._coroutine = coroutine
        self._time_slices = time_slices

    def send(self, value: Any) -> Any:
        return self._time_slices.run(self._coroutine.send, value)

    def throw(self, *error: Any) -> Any:
        try:
            return self._coroutine.throw(*error)
        finally:
            del error  # its traceback refers to this frame

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, Any, T]:
        return self

    def __getattr__(self, name: str) -> Any:
        """Its frame and its state, for stack traces."""
        return getattr(self._coroutine, name)
