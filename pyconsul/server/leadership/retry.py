"""The retry loop of the leader's duties."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from pyconsul.errors import InvariantError, NotYetError, PyconsulError
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

RETRY = RetryPolicy(0.5)
UPGRADE_RETRY = RetryPolicy(5.0)
"""The delay between retries while a server is too old for a write. That may last for days, so it is logged once."""


class Retry:
    """Retries one of the leader's duties after failures, and logs the failures with the message ``text``."""

    def __init__(self, logger: logging.Logger, text: str) -> None:
        self._logger = logger
        self._text = text
        self._logged = ""

    async def repeat(self, work: Callable[[], Awaitable[None]], pause_seconds: float) -> None:
        """Runs ``work`` periodically, until it is cancelled."""
        while True:
            try:
                await work()
            except PyconsulError as error:
                await self.wait(error)
            else:
                await asyncio.sleep(pause_seconds)

    async def wait(self, error: PyconsulError) -> None:
        """Logs the error and sleeps. Call this before the next attempt. An InvariantError is raised again."""
        if isinstance(error, InvariantError):
            raise error
        if isinstance(error, NotYetError):
            if str(error) != self._logged:
                self._logged = str(error)
                self._logger.info(self._text, extra=pairs(until=error))
            await asyncio.sleep(UPGRADE_RETRY.delay())
        else:  # Other errors, such as a missing quorum or a full disk, are temporary.
            self._logger.warning(self._text, extra=pairs(error=error))
            await asyncio.sleep(RETRY.delay())
