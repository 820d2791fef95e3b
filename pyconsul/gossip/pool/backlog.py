"""A bounded FIFO queue of work that is done in time slices of the event loop."""

from collections.abc import Callable
from functools import partial

from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import TimeSlices


class Backlog[T]:
    """A queue of at most ``size_max`` bytes, whose items are passed to ``handle`` without starving the event loop.

    An item is handled at once while the current time slice lasts, and otherwise in a later one.
    """

    def __init__(self, clock: Clock, handle: Callable[[T], None], size_max: int) -> None:
        self._time_slices = TimeSlices(clock)
        self._handle = handle
        self._size_max = size_max
        self._working = False
        self.size = 0

    def add(self, item: T, size: int) -> bool:
        """Handles or queues an item. Returns False if the queue is full; an item of size 0 is always accepted."""
        if self.size + size > self._size_max:
            return False
        self.size += size
        if self._working or self._time_slices.is_over():
            self._time_slices.later(partial(self._work, item, size))
        else:
            self._work(item, size)
        return True

    def after(self, work: Callable[[], None]) -> None:
        """Calls ``work`` when all that was added so far has been handled."""
        self._time_slices.later(work)

    def _work(self, item: T, size: int) -> None:
        self.size -= size
        self._working = True
        try:
            self._handle(item)
        finally:
            self._working = False
