"""Collects network coordinates and writes them in batches, so that many agents cause few log entries."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from pyconsul.errors import PyconsulError
from pyconsul.model.catalog import Coordinate
from pyconsul.state.fsm.commands import Command, CoordinateBatch
from pyconsul.system.failures import reported_as
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

PERIOD_SECONDS = 2.5
"""The time between two writes of coordinates. An update is visible in the catalog within three seconds."""
BATCH_MAX = 128
BATCHES_MAX = 5
"""The most log entries per period. Updates that do not fit are dropped, and their agents send them again."""

SEND_SECONDS_MIN = 15.0
SEND_PER_SECOND = 64
"""The target rate of updates from all agents together. In a large cluster, each agent sends less often."""


def send_interval(members: int) -> float:
    """Returns the seconds between two updates by one agent in a pool of this many members, before jitter."""
    return max(SEND_SECONDS_MIN, members / SEND_PER_SECOND)


class CoordinateBatches:
    """A buffer for the latest coordinate of each node, which is written in batches. No timer runs while it is empty."""

    def __init__(
        self,
        write: Callable[[Command[bool]], Awaitable[bool]],
        logger: logging.Logger,
        period_seconds: float = PERIOD_SECONDS,
    ) -> None:
        self._write = write
        self._logger = logger
        self._period_seconds = period_seconds
        self._waiting: dict[str, Coordinate] = {}
        self._tasks = Tasks(reported_as("writing coordinates"))
        self._task: asyncio.Task[None] | None = None
        self.stop = self._tasks.stop

    def add(self, coordinate: Coordinate) -> None:
        """Queues a coordinate for the next batch."""
        key = coordinate.node.lower()
        if key not in self._waiting and len(self._waiting) >= BATCH_MAX * BATCHES_MAX:
            self._logger.warning("Discarded coordinate updates", extra=pairs(number_discarded=1))
            return
        self._waiting[key] = coordinate
        if self._task is None or self._task.done():
            self._task = self._tasks.start(self._write_later())

    async def _write_later(self) -> None:
        while self._waiting:
            await asyncio.sleep(self._period_seconds)
            updates = list(self._waiting.values())
            self._waiting.clear()
            for start in range(0, len(updates), BATCH_MAX):
                batch = [(one.node, one.vec, one.error, one.adjustment, one.height)
                         for one in updates[start : start + BATCH_MAX]]  # fmt: skip
                try:
                    await self._write(CoordinateBatch(batch))
                except PyconsulError as error:  # Each node's next update makes up for the lost batch.
                    self._logger.warning("Batch update of coordinates failed", extra=pairs(error=error))
