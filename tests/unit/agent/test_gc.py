"""The garbage collector runs before it has much to visit, and leaves the survivors of a long pass alone."""

import gc
from types import SimpleNamespace

import pytest

from pyconsul.agent.process import gc_tuning
from pyconsul.agent.process.gc_tuning import FULL, INTERVAL_SECONDS, PASS_SECONDS_MAX, YOUNG, GcPacer


class Collector:
    def __init__(self) -> None:
        self.now, self.freezes = 5.0, 0
        self.pacer = GcPacer(lambda: self.now, self._freeze)

    def _freeze(self) -> None:
        self.freezes += 1

    def collect(self, generation: int, seconds: float) -> None:
        self.pacer("start", {"generation": generation})
        self.now += seconds
        self.pacer("stop", {"generation": generation})


def test_gc_freeze_is_called_only_after_a_slow_full_collection() -> None:
    collector = Collector()
    collector.collect(FULL, PASS_SECONDS_MAX / 2)
    collector.collect(YOUNG, 1.0)
    assert collector.freezes == 0
    collector.collect(FULL, PASS_SECONDS_MAX * 2)
    assert collector.freezes == 1


def test_full_collection_is_scheduled_once_young_collections_add_up_to_enough_time() -> None:
    collector, due = Collector(), []
    for _ in range(6):
        due.append(collector.pacer.due)
        collector.collect(due[-1], 0.3 * PASS_SECONDS_MAX)
    assert due == 2 * [YOUNG, YOUNG, FULL]


def test_young_collection_runs_at_a_regular_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    collector, collected = Collector(), []
    monkeypatch.setattr(gc_tuning, "time", SimpleNamespace(monotonic=lambda: collector.now))
    monkeypatch.setattr(gc, "collect", collected.append)
    for _ in range(9):
        collector.pacer.tick()
        collector.now += 0.4 * INTERVAL_SECONDS
    assert collected == 3 * [YOUNG]
