"""Work for clients in turns: what fits into one, what waits, and that others get theirs in between."""

import asyncio

import pytest

from pyconsul.system.time_slices import SLICE_SECONDS, TimeSlices
from tests.support.set_clock import SetClock


class Worker:
    """Each piece of its work takes a part of a turn and is written into ``done``."""

    def __init__(self, time: SetClock, part: float) -> None:
        self.done: list[str] = []
        self._time, self._seconds = time, part * SLICE_SECONDS

    def work(self, name: str) -> None:
        self._time.now += self._seconds
        self.done.append(name)


async def test_a_time_slice_ends_when_its_budget_is_used() -> None:
    time = SetClock(0.0)
    time_slices, worker = TimeSlices(time), Worker(time, 0.6)
    assert not time_slices.is_over()
    worker.work("a")
    assert not time_slices.is_over()
    worker.work("b")
    assert time_slices.is_over()
    await asyncio.sleep(0)
    assert not time_slices.is_over()


async def test_queued_work_runs_in_order_and_before_new_work() -> None:
    time = SetClock(0.0)
    time_slices, worker = TimeSlices(time), Worker(time, 0.1)
    for name in "abc":
        time_slices.later(lambda name=name: worker.work(name))  # type: ignore[misc]
    assert time_slices.is_over(), "newcomers queue up behind"
    await asyncio.sleep(0)
    assert worker.done == ["a", "b", "c"]
    assert not time_slices.is_over()


@pytest.mark.parametrize(("part", "each"), [(0.3, 4), (0.5, 2), (5.0, 1)])
async def test_queued_work_yields_to_the_event_loop_after_each_time_slice(part: float, each: int) -> None:
    time = SetClock(0.0)
    time_slices, worker = TimeSlices(time), Worker(time, part)
    for _ in range(8):
        time_slices.later(lambda: worker.work("piece"))
    for turn in range(1, 8 // each + 1):
        await asyncio.sleep(0)
        assert len(worker.done) == turn * each


@pytest.mark.parametrize("queues", [1, 3])  # several share their time
async def test_each_task_that_awaits_the_next_time_slice_gets_its_own_loop_iteration(queues: int) -> None:
    common = TimeSlices(SetClock(0.0))
    time_slices = [common] if queues == 1 else [TimeSlices(SetClock(0.0), common) for _ in range(queues)]
    steps: list[int] = []

    async def step(number: int) -> None:
        await time_slices[number % queues].next()
        steps.append(number)

    tasks = [asyncio.create_task(step(number)) for number in range(3)]
    seen = set()
    while len(steps) < 3:
        await asyncio.sleep(0)
        seen.add(len(steps))
    assert seen >= {1, 2, 3}, "one after the other"
    await asyncio.gather(*tasks)


async def test_time_slice_that_is_ended_early_stays_over_until_the_next_loop_iteration() -> None:
    time_slices = TimeSlices(SetClock(0.0))
    assert not time_slices.is_over()
    time_slices.end()
    assert time_slices.is_over()
    await asyncio.sleep(0)
    assert not time_slices.is_over()


async def test_queued_work_does_not_run_between_hold_and_release() -> None:
    time = SetClock(0.0)
    time_slices, worker = TimeSlices(time), Worker(time, 0.1)
    time_slices.later(lambda: worker.work("a"))
    time_slices.later(time_slices.hold)
    time_slices.later(lambda: worker.work("b"))
    for _ in range(3):
        await asyncio.sleep(0)
    assert worker.done == ["a"]
    assert time_slices.is_over(), "newcomers wait too"
    time_slices.release()
    await asyncio.sleep(0)
    assert worker.done == ["a", "b"]


async def test_child_queues_share_the_time_of_their_parent_fairly() -> None:
    time = SetClock(0.0)
    common, worker = TimeSlices(time), Worker(time, 0.6)
    for name in "abc":
        queue = TimeSlices(time, common)
        for _ in range(4):
            queue.later(lambda name=name: worker.work(name))  # type: ignore[misc]
    most = 0
    while len(worker.done) < 12:
        before = len(worker.done)
        await asyncio.sleep(0)
        most = max(most, len(worker.done) - before)
    assert most <= 3
    assert set(worker.done[:6]) == set("abc"), "nobody waits until another has finished"


async def test_child_queue_has_no_time_left_once_the_parent_slice_is_used_up() -> None:
    time = SetClock(0.0)
    common = TimeSlices(time)
    first, second = TimeSlices(time, common), TimeSlices(time, common)
    assert not first.is_over()
    time.now += SLICE_SECONDS
    assert second.is_over()


async def test_many_waiting_child_queues_schedule_only_one_loop_callback(monkeypatch: pytest.MonkeyPatch) -> None:
    time = SetClock(0.0)
    common, worker = TimeSlices(time), Worker(time, 0.1)
    scheduled: list[object] = []
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "call_soon", scheduled.append)
        for _ in range(1000):
            TimeSlices(time, common).later(lambda: worker.work("piece"))
    assert len(scheduled) == 1


async def test_child_queue_gets_only_the_remainder_of_the_shared_time_slice() -> None:
    time = SetClock(0.0)
    common, worker = TimeSlices(time), Worker(time, 0.3)
    short, long = TimeSlices(time, common), TimeSlices(time, TimeSlices(time, common))
    for queue in 3 * [short] + 20 * [long]:
        queue.later(lambda: worker.work("piece"))
    for turn in range(1, 6):
        await asyncio.sleep(0)
        assert len(worker.done) == 4 * turn


async def test_dequeued_work_is_not_queued_again_in_its_connections_queue() -> None:
    common = TimeSlices(SetClock(0.0))
    found: list[bool] = []
    for _ in range(2):
        common.later(lambda: found.append(common.child().is_over()))
    await asyncio.sleep(0)
    assert found == [False, False]
