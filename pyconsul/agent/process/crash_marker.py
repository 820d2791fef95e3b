"""Detects whether the agent's last run has crashed, by a file that exists from its start until a clean shutdown.

Writing a file at the time of the failure would not work after a disk failure, an OOM kill or a power loss.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from pyconsul.system.log import pairs

FILE_NAME = "running"


class CrashMarker:
    """The file that exists while an agent runs. ``was_left`` is True if the previous run did not remove it."""

    def __init__(self, data_dir: Path, logger: logging.Logger) -> None:
        self._path = data_dir / FILE_NAME
        self._logger = logger
        self.was_left = os.path.lexists(self._path)

    async def create(self) -> None:
        await self._change(partial(self._path.touch, 0o600))

    async def remove(self) -> None:
        await self._change(partial(self._path.unlink, missing_ok=True))

    async def _change(self, change: Callable[[], None]) -> None:
        try:
            await asyncio.to_thread(change)
        except OSError as error:
            self._logger.warning("The metric agent.crash_time may be wrong after a restart", extra=pairs(error=error))
