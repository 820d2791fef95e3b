"""The event loop of tests/kit/virtual_time.py."""

import asyncio
import hashlib

import pytest

from pyconsul.system.clock import SystemClock
from pyconsul.system.work_thread import WorkThread
from tests.kit.virtual_time import elapsed, settle, until

pytestmark = pytest.mark.virtual_time


async def test_a_sleep_moves_the_loop_and_the_system_clock_alike() -> None:
    clock = SystemClock()
    monotonic, wall = clock.monotonic(), clock.wall()
    await asyncio.sleep(1e6)
    assert elapsed() == clock.monotonic() - monotonic == 1e6
    assert clock.wall() - wall == pytest.approx(1e6)


async def test_settle_runs_all_ready_tasks_but_fires_no_timer() -> None:
    async def many_steps() -> None:
        for _ in range(100):
            await asyncio.sleep(0)

    ready, timer = asyncio.create_task(many_steps()), asyncio.create_task(asyncio.sleep(1e-6))
    await settle()
    assert (ready.done(), timer.done(), elapsed()) == (True, False, 0)


async def test_the_clock_stands_still_while_a_worker_thread_runs() -> None:
    async with asyncio.timeout(1e-6):
        for run in (asyncio.to_thread, WorkThread("test").run):
            await run(hashlib.pbkdf2_hmac, "sha256", b"", b"", 10_000)
    assert elapsed() == 0


async def test_a_sleep_below_the_clocks_resolution_still_advances_the_clock() -> None:
    await asyncio.sleep(1e-15)
    assert elapsed() > 0


async def test_until_raises_assertion_error_if_its_condition_is_still_false_at_the_deadline() -> None:
    with pytest.raises(AssertionError, match="waited 2 s for a leader"):
        await until(lambda: False, "a leader", 2)
    assert elapsed() == 2
