"""Work in steps pauses for other threads, but seldom. Each step moves a clock that otherwise stands still."""

import pytest

from pyconsul.system import gil
from pyconsul.system.time_slices import BATCH_ROWS, TimeSlices, in_steps
from tests.support.set_clock import SetClock

STEPS = 100


@pytest.fixture
def clock():
    return SetClock(1.0)


@pytest.fixture
def pauses(monkeypatch, clock):
    monkeypatch.setattr(gil, "monotonic", clock.monotonic)
    monkeypatch.setattr(gil, "sleep", (found := []).append)
    monkeypatch.setattr(gil, "_last_step", 0.0)
    return found


@pytest.mark.parametrize(("holds", "expected"), [(0.26, 24), (1.1, 0)])
async def test_short_steps_release_the_gil_every_5_ms_and_longer_ones_do_not(clock, pauses, holds, expected):
    connection = TimeSlices(clock).child()
    for _ in range(STEPS):
        await connection.next()
        clock.now += holds * gil.HOLD_SECONDS
    assert len(pauses) == expected


async def test_iterating_with_in_steps_releases_the_gil_periodically(clock, pauses):
    async for _ in in_steps(range(STEPS * BATCH_ROWS)):
        clock.now += 0.26 * gil.HOLD_SECONDS / BATCH_ROWS
    assert len(pauses) >= STEPS // 5
