"""How a leader's duties wait for what cannot be done now."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from pyconsul.errors import NotYetError, PyconsulError
from pyconsul.system.log import pairs

AGAIN_SECONDS = 0.5
UPGRADE_SECONDS = 5.0
"""While a server is too old for it. That may last for days, so it is told once."""


class Patience:
    """Lets one duty go on after it has failed. ``text``: for the log."""

    def __init__(self, logger: logging.Logger, text: str) -> None:
        self._logger = logger
        self._text = text
        self._told = ""

    async def repeat(self, work: Callable[[], Awaitable[None]], pause_seconds: float) -> None:
        """Does the work again and again, until it is cancelled."""
        while True:
            try:
                await work()
            except PyconsulError as error:
                await self.wait(error)
            else:
                await asyncio.sleep(pause_seconds)

    async def wait(self, error: PyconsulError) -> None:
        """Call this before the next attempt."""
        if isinstance(error, NotYetError):
            if str(error) != self._told:
                self._told = str(error)
                self._logger.info(self._text, extra=pairs(until=error))
            await asyncio.sleep(UPGRADE_SECONDS)
        else:  # no majority, a full disk: both pass
            self._logger.warning(self._text, extra=pairs(error=error))
            await asyncio.sleep(AGAIN_SECONDS)
