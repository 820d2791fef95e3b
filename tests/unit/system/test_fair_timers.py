"""Time limits for peers do not count the time in which this agent was behind."""

import asyncio
import time

from pyconsul.system.fair_timers import TIMEOUT_STEPS, fair_timeout
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.clocks import SetClock

SECONDS = 0.01


async def test_time_in_the_queue_does_not_count() -> None:
    time_slices, expired = TimeSlices(SetClock()), asyncio.Event()
    time_slices.hold()
    fair_timeout(time_slices, SECONDS, expired.set)
    by_the_clock = asyncio.Event()
    asyncio.get_running_loop().call_later(3 * SECONDS, by_the_clock.set)
    await by_the_clock.wait()
    assert not expired.is_set()
    time_slices.release()
    await asyncio.wait_for(expired.wait(), 30)


async def test_a_late_loop_has_several_more_iterations() -> None:
    expired = asyncio.Event()
    fair_timeout(TimeSlices(SetClock()), SECONDS, expired.set)
    time.sleep(2 * SECONDS)
    iterations = 0
    while not expired.is_set():
        await asyncio.sleep(0)
        iterations += 1
    assert iterations >= TIMEOUT_STEPS
