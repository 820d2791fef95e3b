"""Limits how long work that others cause may keep the event loop busy: requests of clients, gossip of members.

After 5 ms of such work, the rest waits for the next iteration of the loop. In between, the loop handles Raft messages,
timers, gossip and the disk, so a flood of requests cannot delay heartbeats (docs/decisions/0013-work-in-turns.md).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TypeVar

from pyconsul.system.clock import Clock

T = TypeVar("T")

TURN_SECONDS = 0.005

PART_ROWS = 256
"""So many records are looked at, or shown, in one step."""

Work = Callable[[], None]


def part_by_part(rows: Sequence[T], work: Callable[[Sequence[T]], object]) -> Iterator[bytes]:
    """Calls ``work`` with all rows, some at a time. b"" before each of several parts: there is nothing yet."""
    for begin in range(0, len(rows), PART_ROWS):
        if len(rows) > PART_ROWS:
            yield b""
        work(rows[begin : begin + PART_ROWS])


class Turns:
    """The queue of such work. One per HTTP server, per connection of a client agent, and per kind of gossip work.

    Before starting work, check ``is_over``. If it returns True, pass the work to ``later``. ``common``: several queues
    share its time, and take it one after the other.
    """

    __slots__ = ("_began", "_common", "_ends", "_held", "_now", "_waiting", "began_s")

    def __init__(self, clock: Clock, common: Turns | None = None) -> None:
        self._now = clock.monotonic
        self._common = common
        self.began_s = 0.0
        """When the current iteration began, or the last one with such work."""
        self._began = self._held = False
        self._ends = 0.0
        self._waiting: deque[Work] = deque()

    def is_over(self) -> bool:
        """Whether the time for this iteration is used up, or other work is already queued."""
        if self._began or self._held:
            return self._held or bool(self._waiting) or self._now() >= self._ends
        if self._common is not None and self._common.is_over():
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
        """Ends the time for this iteration early, for work that was just started and continues in the next one."""
        self._ends = 0.0
        if self._common is not None:
            self._common.end()

    def hold(self) -> None:
        """Lets all work wait for ``release``: those it is for cannot take more now."""
        self._held = True

    def release(self) -> None:
        self._held = False
        if self._waiting and not self._began:
            self._begin()

    async def next(self) -> None:
        """Waits for a later iteration and takes all of its time, for one large step."""
        came = asyncio.get_running_loop().create_future()
        self.later(partial(self._give, came))
        await came

    def _give(self, came: asyncio.Future[None]) -> None:
        if not came.done():  # nobody waits for it any more
            came.set_result(None)
            self.end()

    def _begin(self) -> None:
        self._began = True
        self.began_s = self._now()
        self._ends = self.began_s + TURN_SECONDS
        asyncio.get_running_loop().call_soon(self._next)

    def _next(self) -> None:
        if self._common is not None and self._waiting and self._common.is_over():
            self._common.later(self._work)
        else:
            self._work()

    def _work(self) -> None:
        waiting = self._waiting
        self._began = False
        if self._held or not waiting:
            return
        self._begin()
        while waiting and not self._held:
            waiting.popleft()()
            if self._now() >= self._ends:
                return
