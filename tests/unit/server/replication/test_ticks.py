"""Ticks: the lease is measured in them, so none may get lost when the timer is late."""

import pytest

from pyconsul.server.replication.ticks import Ticks


class Clock:
    seconds = 100.0

    def __call__(self) -> float:
        return self.seconds


@pytest.mark.parametrize(
    ("delays", "counts"),
    [
        pytest.param([1, 1, 1], [1, 1, 1], id="punctual"),
        pytest.param([1.25] * 8, [1, 1, 1, 2] * 2, id="fractions add up"),
        pytest.param([7.5, 1.5, 1], [7, 2, 1], id="pause"),
        pytest.param([0, 0.5, 2], [1, 1, 2], id="early ticks leave no debt"),
    ],
)
def test_the_tick_counter_returns_the_whole_ticks_since_its_last_call_and_at_least_one(
    delays: list[float], counts: list[int]
) -> None:
    clock, counted = Clock(), []
    ticks = Ticks(clock, 0.25)
    for delay in delays:
        clock.seconds += delay * 0.25
        counted.append(ticks.count())
    assert counted == counts


def test_the_tick_counter_ignores_the_time_before_it_was_started() -> None:
    clock = Clock()
    ticks = Ticks(clock, 0.25)
    clock.seconds += 10
    ticks.start()
    clock.seconds += 0.5
    assert ticks.count() == 2


def test_a_tick_is_overdue_if_the_counter_is_not_started_or_the_tick_is_half_an_interval_late() -> None:
    clock = Clock()
    clock.seconds = 0.0
    ticks = Ticks(clock, 2.0)
    assert ticks.late_from <= clock()
    ticks.start()
    assert ticks.late_from == 3.0
    clock.seconds = 10.0
    ticks.count()
    assert ticks.late_from == 13.0
