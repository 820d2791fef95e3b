"""Timeouts that share the timers of the event loop."""

import asyncio
from functools import partial

import pytest

from pyconsul.api import timeouts
from pyconsul.api.timeouts import Timeouts


@pytest.mark.virtual_time
async def test_timeouts_share_a_timer_and_never_expire_early(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timeouts, "SHARED_FROM_SECONDS", 0)
    shared, expired = Timeouts(), asyncio.Queue[int]()
    calls = [partial(expired.put_nowait, number) for number in range(100)]
    began = asyncio.get_running_loop().time()
    dues = [shared.start(0.01, call) for call in calls]
    assert min(dues) >= began + 0.01
    assert all(due % timeouts.STEP_SECONDS == 0 for due in dues)
    for due, call in zip(dues[::2], calls[::2], strict=True):
        shared.cancel(due, call)
    assert [await expired.get() for _ in range(50)] == list(range(1, 100, 2))
    assert not shared._timers


async def test_cancelling_the_last_timeout_cancels_the_shared_timer() -> None:
    shared = Timeouts()
    due = shared.start(600, print)
    [(timer, _)] = shared._timers.values()
    shared.cancel(due, print)
    assert timer.cancelled()
    assert not shared._timers
