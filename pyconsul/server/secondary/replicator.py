"""The replication loop for one kind of data from the primary datacenter, with a rate limit and backoff."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

import msgspec

from pyconsul.errors import PyconsulError
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

BURST = 5
"""The burst size of the rate limit on rounds. After a burst, one round starts per ``ROUND_SECONDS``."""
ROUND_SECONDS = 1.0
RETRY = RetryPolicy(2.0, 64.0)
"""The backoff after failed rounds, for example while the primary does not reply."""

Round = Callable[[int], Awaitable[int]]
"""One round of replication: a function that waits for the primary's changes after an index, and replicates them.

The function returns the primary's new index. If it raises PyconsulError, the next round does a full sync.
"""


class ReplicationProgress(msgspec.Struct):
    """The progress of one replicator, with its last success and its last failure.

    ``index`` is the primary's index up to which everything is replicated. The times ``succeeded`` and ``failed`` are in
    seconds since 1970.
    """

    index: int = 0
    succeeded: float = 0.0
    failed: float = 0.0
    error: str = ""
    healthy: bool = False


class Replicator:
    """A loop that replicates one kind of data by calling ``do_round`` repeatedly, with a rate limit and backoff.

    - ``what`` names the data in log messages.
    - ``pause`` sleeps for the backoff after a failure, or less if a retry may succeed earlier.
    - ``ready`` returns whether a round may start.
    """

    def __init__(
        self,
        what: str,
        do_round: Round,
        clock: Clock,
        logger: logging.Logger,
        pause: Callable[[float], Awaitable[None]],
        ready: Callable[[], bool] = lambda: True,
    ) -> None:
        self.progress = ReplicationProgress()
        self._what = what
        self._do_round = do_round
        self._clock = clock
        self._logger = logger
        self._pause = pause
        self._ready = ready

    async def run(self) -> None:
        """Replicates until it is cancelled."""
        self._logger.info(f"started {self._what} replication")
        index, failures, due, progress = 0, 0, 0.0, self.progress
        while True:
            now = self._clock.monotonic()
            due = max(due + ROUND_SECONDS, now - BURST * ROUND_SECONDS)
            await asyncio.sleep(max(0.0, due - now))
            if not self._ready():
                continue
            try:
                index = await self._do_round(index)
            except Exception as error:  # an unexpected reply must not stop replication for good
                if not isinstance(error, PyconsulError):
                    self._logger.exception(f"{self._what} replication cannot read what the primary says")
                index, failures = 0, failures + 1
                progress.healthy, progress.failed, progress.error = False, self._clock.wall(), str(error)
                self._logger.warning(
                    f"{self._what} replication error (will retry if still leader)", extra=pairs(error=error)
                )
                await self._pause(RETRY.delay(failures))
            else:
                failures = 0
                progress.healthy, progress.index, progress.succeeded = True, index, self._clock.wall()
