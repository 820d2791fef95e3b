"""Logs why there is no leader, and the remedy."""

import asyncio
import logging
from collections.abc import Callable

from pyconsul.server.backend import Leaderless

CHECK_SECONDS = 5.0
"""How often a missing leader is diagnosed. A reason is logged only when it is found twice in a row, because an ordinary
election is over sooner.
"""


async def log_reasons(
    diagnose: Callable[[], Leaderless | None], logger: logging.Logger, every_seconds: float = CHECK_SECONDS
) -> None:
    """Logs why the cluster has no leader, once for each new reason. Runs until it is cancelled."""
    before = logged = None
    while True:
        await asyncio.sleep(every_seconds)
        found = diagnose()
        if found == before and found != logged:
            logged = found
            if found is not None:
                logger.warning("No cluster leader. %s", found)
        before = found
