"""The pause of a task that works after each change, and also periodically."""

from __future__ import annotations

import asyncio
from contextlib import suppress


async def wait_at_most(event: asyncio.Event, seconds_max: float) -> None:
    """Returns when the event is set, or when the time has passed."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds_max):
            await event.wait()
