"""Lets other threads, above all the one that writes Raft's log, have the GIL while the event loop works in steps.

Python takes the GIL from a thread only if that has held it for 5 ms without a break. A busy event loop releases it in
each iteration, but takes it back before a waiting thread has woken up. That thread can starve for hundreds of steps.
"""

from __future__ import annotations

import asyncio
from time import monotonic, sleep

HOLD_SECONDS = 0.005
PAUSE_SECONDS = 0.00001
"""Linux adds about 50 µs, which is enough for a thread to wake up."""

_last_step = _next_pause = 0.0


def share_gil() -> None:
    """Call it between two steps. It pauses once in ``HOLD_SECONDS`` while steps follow each other closely."""
    global _last_step, _next_pause
    now = monotonic()
    if now - _last_step > HOLD_SECONDS:  # the loop was idle, or the step was so long that Python has switched
        _next_pause = now + HOLD_SECONDS
    elif now >= _next_pause:
        sleep(PAUSE_SECONDS)
        _next_pause = now + HOLD_SECONDS
    _last_step = now


async def next_step() -> None:
    """Yields to the event loop and to other threads, between two steps of long work."""
    share_gil()
    await asyncio.sleep(0)
