"""A bounded queue of work that is done in turns of the event loop, in the order of its arrival."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Generic, TypeVar

from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import Turns

T = TypeVar("T")


class Backlog(Generic[T]):
    """``add`` calls ``handle`` at once as long as the turn has time left. ``size_max``: bytes that may wait."""

    def __init__(self, clock: Clock, handle: Callable[[T], None], size_max: int) -> None:
        self._turns = Turns(clock)
        self._handle = handle
        self._size_max = size_max
        self._working = False
        self.size = 0

    def add(self, item: T, size: int) -> bool:
        """False: there is no room, the item is lost. One without a size always has room."""
        if self.size + size > self._size_max:
            return False
        self.size += size
        if self._working or self._turns.is_over():
            self._turns.later(partial(self._work, item, size))
        else:
            self._work(item, size)
        return True

    def _work(self, item: T, size: int) -> None:
        self.size -= size
        self._working = True
        try:
            self._handle(item)
        finally:
            self._working = False
