"""Long work in a task yields to the event loop."""

import asyncio

import pytest

from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import BATCH_ROWS, SLICE_SECONDS, in_steps


@pytest.mark.parametrize(("cost", "step"), [(0, BATCH_ROWS), (SLICE_SECONDS / 40, 48), (SLICE_SECONDS, 16)])
async def test_in_steps_yields_to_the_event_loop_after_a_full_batch_or_time_slice(monkeypatch, cost, step):
    done, seen = [], []
    monkeypatch.setattr(SystemClock, "monotonic", lambda: len(done) * cost)
    async for row in in_steps(range(3 * step)):
        done.append(row)
        asyncio.get_running_loop().call_soon(lambda: seen.append(len(done)))
    assert sorted(set(seen)) == [step, 2 * step, 3 * step]
