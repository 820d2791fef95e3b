"""Time slices: limits how long clients, client agents and gossip may keep the event loop busy.

Each source of such work, such as the HTTP API or gossip, gets 5 ms per iteration of the loop, and the rest of its work
waits for the next. Work that has begun is not interrupted. Between slices, the loop handles Raft messages, timers and
the disk, so a flood of requests delays heartbeats only briefly (docs/decisions/0013-time-slices.md).

Connections share the time by start-time fair queueing. Each has a virtual clock, which advances by the time that is
charged for its work. Connections that have used no more than their share are served first, in order of arrival.

A "large step" is a part of a long job, such as one chunk of a large response, that takes a whole time slice. A task
waits for one with ``TimeSlices.next``.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterable, Iterator, Sequence
from functools import partial
from heapq import heappop, heappush
from itertools import count
from typing import Any

from pyconsul.system.clock import Clock, SystemClock
from pyconsul.system.gil import next_step, share_gil

SLICE_SECONDS = 0.005
"""The length of a time slice: how long queued work may run in one event loop iteration.

It also caps the unused time that a connection can save up, and the time charged for one step. So a single step that was
slow by chance, for example because of a garbage collection, does not push a connection over its fair share.
"""
FREE_SECONDS = 0.0001
"""The duration below which work is not counted against a connection's fair share of the event loop."""
EARLY_STEPS = 8
"""How many of a response's first ``TimeSlices.next`` calls get priority, so that short responses overtake long ones."""

BATCH_ROWS = 256
"""How many records are scanned or serialized in one step."""
_CLOCK_EVERY_ROWS = 16

Work = Callable[[], None]

_arrival = count().__next__


def in_batches[T](rows: Sequence[T], work: Callable[[Sequence[T]], object]) -> Iterator[bytes]:
    """Calls ``work`` on successive batches of the rows.

    If there are several batches, it yields b"" (an empty chunk of output) before each, so that the caller can pause.
    """
    for begin in range(0, len(rows), BATCH_ROWS):
        if len(rows) > BATCH_ROWS:
            yield b""
        work(rows[begin : begin + BATCH_ROWS])


async def in_steps[T](rows: Iterable[T]) -> AsyncIterator[T]:
    """Iterates over the rows, and lets the event loop run after every ``BATCH_ROWS`` rows or ``SLICE_SECONDS``."""
    deadline = SystemClock.monotonic() + SLICE_SECONDS
    for number, row in enumerate(rows, 1):
        yield row
        if number % BATCH_ROWS == 0 or (number % _CLOCK_EVERY_ROWS == 0 and SystemClock.monotonic() >= deadline):
            await next_step()
            deadline = SystemClock.monotonic() + SLICE_SECONDS


class TimeSlices:
    """A work queue that runs for only a limited time in each event loop iteration.

    Before starting work, call ``is_over``. If it returns True, pass the work to ``later`` instead.

    A root queue, which has no ``parent``, gets one time slice per iteration. There are only a few root queues, such as
    one per port. A child queue, typically a connection's, takes turns with its parent's other work, and costs nothing
    while it waits. ``address`` is the address of that connection's peer.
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
        """The root queue whose time slice this queue shares. A root has None here, to avoid a reference cycle."""
        self.began_seconds = 0.0
        """The start time of the current or most recent time slice. It is set only on a root queue."""
        self._scheduled = False
        """Whether a call of ``_work`` is pending, in the parent's queue or on the event loop.

        For a root queue, this also means that a time slice has begun.
        """
        self._paused = self._working = False
        self._deadline = 0.0
        self.address: str = "" if parent is None else parent.address
        self._waiting: deque[Work] = deque()
        self._expensive: list[tuple[float, int, Work]] = []
        """The low-priority work, as a heap ordered by virtual time.

        It holds the tasks waiting in ``next``, and the work of child queues that have exceeded their fair share.
        """
        self._passed_over = False
        """Whether the work in ``_expensive`` got no turn in the last time slice, and so goes first in the next."""
        self._fair_seconds = 0.0
        """The virtual time of fair queueing. A child queue is over its share while its ``_used_seconds`` exceeds
        this.
        """
        self._used_seconds = -SLICE_SECONDS
        self._large_steps, self._step_seconds = 0, 0.0
        """How many turns this queue has requested through ``next`` since its last pause, and the latest's virtual
        time.
        """

    def child(self) -> TimeSlices:
        """Returns a new queue that has this one as its parent."""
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
        if self._working or parent._working:  # The caller already has its turn, so only the deadline matters.
            return self._now() >= (self._root or self)._deadline
        return parent.is_over()

    def is_first(self) -> bool:
        """Returns whether the caller's work would be the first in this loop iteration, and so may run immediately."""
        return not ((self._root or self)._scheduled or self.is_over())

    def later(self, work: Work) -> None:
        """Queues ``work`` behind what is waiting. If it raises, the event loop logs that, and the rest goes on."""
        self._waiting.append(work)
        if not self._scheduled:
            self._schedule()

    def later_for(self, child: TimeSlices, work: Work) -> None:
        """Queues a child's work directly in this queue, which is faster than ``child.later``.

        ``work`` must report its own running time to ``child.charge``.
        """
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

    def run[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Calls ``work`` immediately, and counts its running time against this queue's fair share."""
        began = self._now()
        try:
            return work(*arguments)
        finally:
            if (seconds := self._now() - began) > FREE_SECONDS:
                self.charge(seconds)

    def charged[T](self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Wraps a coroutine so that its running time between awaits counts against this queue's fair share."""
        return _ChargedCoroutine(coroutine, self)

    def charge(self, seconds: float) -> None:
        """Counts ``seconds`` of work against this queue's fair share, unless no other work was waiting."""
        parent = self._parent
        # A root queue has no share. A queue that is running its queued work is charged once, at the end of its turn.
        if parent is None or self._working:
            return
        seconds = min(seconds, SLICE_SECONDS)
        fair = parent._fair_seconds
        if parent._waiting or parent._expensive:
            self._used_seconds = min(max(self._used_seconds, fair - SLICE_SECONDS) + seconds, fair + SLICE_SECONDS)
        parent._advance(seconds)
        parent.charge(seconds)

    def _advance(self, seconds: float) -> None:
        """Advances the virtual time after a child queue has worked for ``seconds``.

        If the children that wait in this queue shared those seconds equally, each would get ``seconds`` divided by
        their number. The virtual time gains less than a quarter of that. So the ``_used_seconds`` of a child that is
        constantly busy outgrow the virtual time, which puts its work behind that of children that are mostly idle.
        """
        self._fair_seconds += seconds / (4 * (len(self._waiting) + len(self._expensive)) + 2)

    def end(self) -> None:
        """Ends the current time slice early, so that other queued work waits for the next event loop iteration.

        Call it after starting work that runs later, such as a new task. That work's time cannot be measured against
        this slice's deadline, so one slice could otherwise start enough of it to block the loop.
        """
        (self._root or self)._deadline = 0.0
        self.charge(FREE_SECONDS)  # Charge for the extra loop iteration that ending early causes.
        share_gil()

    def hold(self) -> None:
        """Pauses this queue's work until ``release`` is called, to apply backpressure."""
        self._paused = True

    def release(self) -> None:
        self._paused = False
        if (self._waiting or self._expensive) and not self._scheduled:
            self._schedule()

    async def next(self) -> None:
        """Waits until the calling task may use a whole time slice, for one step of a long job. Cheap work goes
        first.
        """
        granted = asyncio.get_running_loop().create_future()
        self._later_at(self._fair_seconds + FREE_SECONDS, partial(self._grant, granted))
        await granted

    def _grant(self, granted: asyncio.Future[None]) -> None:
        if not granted.done():  # The future is already done if the waiting task was cancelled.
            granted.set_result(None)
            self.end()

    def _begin_slice(self) -> None:
        self.began_seconds = self._now()
        self._deadline = self.began_seconds + SLICE_SECONDS

    def _schedule(self, begins_slice: bool = True) -> None:
        self._scheduled = False  # Clear the flag first, so that the next queued work tries again if scheduling raises.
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
        """Returns the virtual time at which the parent should run this queue's next step of a long job.

        The first ``EARLY_STEPS`` after a pause get priority. Later steps take turns round-robin, and each counts as a
        whole time slice. Ordering them by their exact running times would let similar requests drift apart, and cost a
        quarter of their throughput in CPU cache misses.
        """
        fair = parent._fair_seconds
        self._large_steps = 1 if fair - self._step_seconds > SLICE_SECONDS else self._large_steps + 1
        if self._large_steps <= EARLY_STEPS:
            self._step_seconds = fair
            # Advance the virtual time, or a flood of new connections with priority would starve the long-running jobs.
            parent._advance(SLICE_SECONDS)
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
            finally:  # Schedule the next time slice last, so that this slice's responses are sent before it begins.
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
            # Run only cheap work in this time slice, so that its responses are not delayed by expensive work.
            if waiting and not expensive_first:
                while True:
                    waiting.popleft()()
                    if not waiting or self._paused or now() >= root._deadline:
                        return
            while not self._paused:
                if waiting and not (expensive_first and expensive):
                    waiting.popleft()()
                elif expensive:
                    virtual_seconds, _, work = heappop(expensive)
                    # Advance the virtual time only if no cheap work is waiting. Otherwise this work is running out of
                    # turn, and the advance would give every waiting connection a fresh share.
                    if not waiting:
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
    """A cheaper ``TimeSlices`` for a connection that handles one request at a time, and never calls ``hold``.

    Such a connection needs no queue of its own to take turns with others, so its work waits directly in the parent's.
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


class _ChargedCoroutine[T](Coroutine[Any, Any, T], Generator[Any, Any, T]):
    """A coroutine wrapper that charges the running time of each step to a ``TimeSlices`` queue."""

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
            del error  # Break a reference cycle: the exception's traceback refers to this frame.

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, Any, T]:
        return self

    def __getattr__(self, name: str) -> Any:
        """Forwards attributes such as ``cr_frame`` to the wrapped coroutine, so that stack traces work."""
        return getattr(self._coroutine, name)
