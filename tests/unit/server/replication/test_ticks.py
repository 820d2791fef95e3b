"""Ticks: the lease is measured in them, so their number depends on the clock alone, and not on the timer."""

import pytest

from pyconsul.server.replication.ticks import Ticks
from tests.unit.server.replication.kit import TICK, ReplicaSet


class Driver:
    """Takes the ticks whenever it is woken. ``taken`` has each result."""

    def __init__(self, cluster: ReplicaSet) -> None:
        self.server = cluster.add("a")
        self.taken: list[tuple[int, int]] = []
        self.ticks: Ticks = self.server.call(Ticks, self.server.process.monotonic, TICK, self._wake)

    def _wake(self) -> None:
        self.taken.append(self.ticks.take())
        self.ticks.wake_after(1)


@pytest.mark.parametrize("late_ticks", [-0.5, 0, 0.25, 1.5])
def test_the_number_of_ticks_is_the_same_however_late_or_early_the_timer_fires(
    cluster: ReplicaSet, late_ticks: float
) -> None:
    driver = Driver(cluster)
    driver.server.process.loop.late_seconds = late_ticks * TICK
    driver.ticks.start()
    cluster.tick(40.5)
    assert sum(map(sum, driver.taken)) + driver.ticks.due() == 40
    assert driver.ticks.due() <= 2


def test_the_ticks_that_fall_due_while_the_timer_is_late_count_as_missed(cluster: ReplicaSet) -> None:
    driver = Driver(cluster)
    driver.ticks.start()
    cluster.block(7.5 * TICK)
    cluster.tick(0.5)
    assert driver.taken == [(1, 6), (1, 0)]


def test_one_due_tick_is_in_time_even_if_the_timer_was_set_for_the_past(cluster: ReplicaSet) -> None:
    """The driver accounts for missed ticks only together with one that it runs, and the lease must lose none."""
    driver = Driver(cluster)
    driver.ticks.start()
    driver.ticks.wake_after(1, latest=0.0)
    cluster.block(3 * TICK)
    assert driver.ticks.take() == (1, 2)


def test_a_timer_that_fires_a_millisecond_early_finds_its_tick_due(cluster: ReplicaSet) -> None:
    driver = Driver(cluster)
    driver.server.process.loop.late_seconds = -0.001
    driver.ticks.start()
    cluster.tick(3)
    assert driver.taken == [(1, 0)] * 3


def test_no_ticks_are_counted_for_the_time_before_the_start(cluster: ReplicaSet) -> None:
    driver = Driver(cluster)
    cluster.tick(10.5)
    driver.ticks.start()
    cluster.tick(1.75)
    assert (driver.taken, driver.ticks.due()) == ([(1, 0)], 0)
