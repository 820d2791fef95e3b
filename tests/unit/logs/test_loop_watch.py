"""The watch over the event loop: what counts as blocked, and how often it is logged."""

import pytest

from pyconsul.logs.loop_watchdog import TICK_SECONDS, ClockSample, StallCounter

START = ClockSample(100.0, 1.0)


def after(seconds: float, cpu_time: float, last: ClockSample = START) -> ClockSample:
    """The beat that was due after TICK_SECONDS and came ``seconds`` late."""
    return ClockSample(last.now + TICK_SECONDS + seconds, last.cpu_time + cpu_time)


def test_a_late_tick_with_cpu_use_is_recorded_as_an_event_loop_stall_with_stack_and_duration() -> None:
    blocks = StallCounter(START)
    moment = after(0.2, 0.19)
    blocks.tick(moment, "encode")
    found = blocks.take(moment.now)
    assert found is not None
    block, count = found
    assert (block.stack, count) == ("encode", 1)
    assert block.seconds == pytest.approx(0.19)
    assert blocks.count == 1
    assert blocks.longest_seconds == pytest.approx(0.19)


@pytest.mark.parametrize(
    "moment",
    [
        pytest.param(after(0.04, 0.06), id="short"),
        pytest.param(after(0.5, 0.02), id="waited for a core"),
    ],
)
def test_a_short_delay_or_a_wait_for_a_core_is_not_a_blocked_loop(moment: ClockSample) -> None:
    blocks = StallCounter(START)
    blocks.tick(moment, "something")
    assert blocks.take(moment.now) is None
    assert blocks.count == 0


def test_only_the_longest_loop_stall_of_each_second_is_reported() -> None:
    blocks = StallCounter(START)
    last, told = START, []
    for late, doing in ((0.1, "first"), (0.2, "b"), (0.3, "c"), (0.1, "d"), (0.0, ""), (0.5, "longest")):
        last = after(late, late, last)
        blocks.tick(last, doing)
        told.append(blocks.take(last.now))
    calm = ClockSample(last.now + 1.0 + TICK_SECONDS, last.cpu_time)
    blocks.tick(calm, "")
    told.append(blocks.take(calm.now))
    assert [(found[0].stack, found[1]) for found in told if found is not None] == [("first", 1), ("longest", 4)]
    assert blocks.count == 5


def test_cpu_time_used_while_the_watchdog_was_suspended_is_not_counted_as_a_stall() -> None:
    blocks = StallCounter(START)
    blocks.tick(after(60.0, 0.2), "", late_seconds_max=0.004)
    assert blocks.count == 0 and blocks.is_idle


def test_loop_is_not_idle_while_it_uses_cpu_or_a_stall_is_unreported() -> None:
    blocks, last, idle = StallCounter(START), START, []
    for late, cpu_time in ((0.0, 0.01), (60.0, 0.1), (0.1, 0.1), (0.0, 0.0), (1.0, 0.0), (0.0, 0.0)):
        blocks.tick(last := after(late, cpu_time, last), "")
        idle.append(blocks.is_idle)
        blocks.take(last.now)
    assert idle == 5 * [False] + [True]
