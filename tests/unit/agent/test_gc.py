"""After a long pass, the garbage collector leaves the survivors alone."""

from __future__ import annotations

from pyconsul.agent.gc_tuning import PASS_SECONDS_MAX, FreezeAfterSlowGc


class Clock:
    now = 5.0

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now


def test_only_long_full_passes_count() -> None:
    clock, frozen = Clock(), list[float]()
    watch = FreezeAfterSlowGc(clock, lambda: frozen.append(clock.now))

    def collect(generation: int, seconds: float) -> None:
        watch("start", {"generation": generation})
        clock.now += seconds
        watch("stop", {"generation": generation})

    collect(2, PASS_SECONDS_MAX / 2)
    collect(1, 1.0)
    assert frozen == []
    collect(2, PASS_SECONDS_MAX * 2)
    assert frozen == [clock.now]
