"""Work that is spread over the turns of the event loop."""

import asyncio

from pyconsul.gossip.pool.backlog import Backlog
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import SLICE_SECONDS


class WorkingClock(SystemClock):
    """Time passes by work only."""

    time = 5.0

    def monotonic(self) -> float:
        return self.time


async def test_backlog_calls_its_handler_in_order_for_one_time_slice_per_loop_iteration() -> None:
    clock = WorkingClock()
    done: list[int] = []

    def handle(item: int) -> None:
        done.append(item)
        clock.time += SLICE_SECONDS / 2

    backlog = Backlog(clock, handle, 1000)
    for item in range(5):
        assert backlog.add(item, 10)
    assert done == [0, 1]
    assert backlog.size == 30
    for count in (4, 5, 5):
        await asyncio.sleep(0)
        assert done == list(range(count))
    assert backlog.add(5, 10)
    assert done[-1] == 5


async def test_full_backlog_drops_new_items_unless_their_size_is_0() -> None:
    clock = WorkingClock()
    done: list[str] = []

    def handle(item: str) -> None:
        done.append(item)
        clock.time += SLICE_SECONDS

    backlog = Backlog(clock, handle, 100)
    assert backlog.add("at once", 90)
    assert backlog.add("waits", 90)
    assert not backlog.add("lost", 90)
    assert backlog.add("has no size", 0)
    while backlog.size or len(done) < 3:
        await asyncio.sleep(0)
    assert done == ["at once", "waits", "has no size"]


async def test_item_added_by_a_handler_is_handled_after_the_current_item() -> None:
    done: list[int] = []

    def handle(item: int) -> None:
        if item < 3:
            backlog.add(item + 10, 1)
        done.append(item)

    backlog = Backlog(WorkingClock(), handle, 100)
    backlog.add(1, 1)
    backlog.add(2, 1)
    while len(done) < 4:
        await asyncio.sleep(0)
    assert done == [1, 11, 2, 12]
