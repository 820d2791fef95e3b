"""Follows what the primary datacenter has of one kind, round by round."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

import msgspec

from pyconsul.errors import PyconsulError
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

BURST = 5
"""So many rounds may follow each other at once; then there is one in ``ROUND_SECONDS``."""
ROUND_SECONDS = 1.0
AGAIN_SECONDS_MAX = 64.0
"""Between attempts while the primary does not answer. They begin with 2 s and double."""

Round = Callable[[int], Awaitable[int]]
"""Takes over what the primary has changed after an index, as soon as there is something. Returns the index there.

Raises PyconsulError; then everything is compared again.
"""


class Progress(msgspec.Struct):
    """``index``: in the primary, up to which this datacenter has everything. Times are in seconds since 1970."""

    index: int = 0
    succeeded: float = 0.0
    failed: float = 0.0
    error: str = ""
    healthy: bool = False


class Replicator:
    """``what``: for the log. ``pause``: waits for so many seconds after a failure, or less if it may go well earlier.
    ``ready``: whether it may ask yet."""

    def __init__(
        self,
        what: str,
        do_round: Round,
        clock: Clock,
        logger: logging.Logger,
        pause: Callable[[float], Awaitable[None]],
        ready: Callable[[], bool] = lambda: True,
    ) -> None:
        self.progress = Progress()
        self._what = what
        self._do_round = do_round
        self._clock = clock
        self._logger = logger
        self._pause = pause
        self._ready = ready

    async def run(self) -> None:
        """Replicates until it is cancelled."""
        self._logger.info(f"started {self._what} replication")
        index, wait_seconds, due, progress = 0, 1.0, 0.0, self.progress
        while True:
            now = self._clock.monotonic()
            due = max(due + ROUND_SECONDS, now - BURST * ROUND_SECONDS)
            await asyncio.sleep(max(0.0, due - now))
            if not self._ready():
                continue
            try:
                index = await self._do_round(index)
            except Exception as error:  # also an answer that nobody foresaw must not end this for good
                if not isinstance(error, PyconsulError):
                    self._logger.exception(f"{self._what} replication cannot read what the primary says")
                index, wait_seconds = 0, min(wait_seconds * 2, AGAIN_SECONDS_MAX)
                progress.healthy, progress.failed, progress.error = False, self._clock.wall(), str(error)
                self._logger.warning(
                    f"{self._what} replication error (will retry if still leader)", extra=pairs(error=error)
                )
                await self._pause(wait_seconds)
            else:
                wait_seconds = 1.0
                progress.healthy, progress.index, progress.succeeded = True, index, self._clock.wall()
