"""Lets other threads, above all the one that writes Raft's log, have the GIL while the event loop works in steps.

Python takes the GIL from a thread only if that has held it for 5 ms without a break. A busy event loop releases it in
each iteration, but takes it back before a waiting thread has woken up. That thread can starve for hundreds of steps.
"""

import asyncio
from time import monotonic, sleep

HOLD_SECONDS = 0.005
PAUSE_SECONDS = 0.00001
"""How long the event loop sleeps to hand over the GIL. Linux adds about 50 µs, enough for a thread to wake up."""

_last_step = _next_pause = 0.0


def share_gil() -> None:
    """Lets other threads take the GIL, by sleeping briefly once per ``HOLD_SECONDS`` of continuous work.

    Call it between the steps of a long computation on the event loop.
    """
    global _last_step, _next_pause
    now = monotonic()
    # After a long gap no pause is needed: the loop was idle, or the step was so long that Python switched threads.
    if now - _last_step > HOLD_SECONDS:
        _next_pause = now + HOLD_SECONDS
    elif now >= _next_pause:
        sleep(PAUSE_SECONDS)
        _next_pause = now + HOLD_SECONDS
    _last_step = now


async def next_step() -> None:
    """Yields to the event loop and to other threads, between two steps of long work."""
    share_gil()
    await asyncio.sleep(0)
