"""Time limits for peers do not count the time in which this agent was behind."""

import asyncio

import pytest

from pyconsul.system.fair_timers import TIMEOUT_STEPS, fair_timeout
from pyconsul.system.time_slices import TimeSlices
from tests.kit.virtual_time import block
from tests.support.set_clock import SetClock

pytestmark = pytest.mark.virtual_time


SECONDS = 0.01


async def test_timeout_does_not_expire_while_the_work_queue_is_paused() -> None:
    time_slices, expired = TimeSlices(SetClock()), asyncio.Event()
    time_slices.hold()
    fair_timeout(time_slices, SECONDS, expired.set)
    await asyncio.sleep(3 * SECONDS)
    assert not expired.is_set()
    time_slices.release()
    await asyncio.wait_for(expired.wait(), 30)


async def test_timeout_on_a_stalled_event_loop_expires_only_after_several_iterations() -> None:
    expired = asyncio.Event()
    fair_timeout(TimeSlices(SetClock()), SECONDS, expired.set)
    block(2 * SECONDS)
    iterations = 0
    while not expired.is_set():
        await asyncio.sleep(0)
        block(2 * SECONDS)
        iterations += 1
    assert iterations >= TIMEOUT_STEPS
