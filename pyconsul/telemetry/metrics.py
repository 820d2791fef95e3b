"""Counts and samples events, and holds gauges, in intervals.

Who counts holds on to a ``Count`` or ``Sample``, and adds to it once for a batch of events, not for each. Whoever owns
``Metrics`` sets the gauges and calls ``end_interval`` regularly.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

import msgspec

from pyconsul.telemetry.names import ALL, COUNTER, SAMPLE, Metric
from pyconsul.telemetry.naming import Naming

INTERVAL_SECONDS = 10
RECENT_INTERVALS = 6
"""Quantiles are those of the last minute."""
KEPT_MAX = 128
"""Values that a sample keeps of each interval, for its quantiles."""
SINGLE_MAX = 1000
"""So many short times of an interval are all measured."""
SHARED = 64
"""After those, one time in so many is measured, and stands for the others."""

Labels = tuple[str, ...]
"""The values of a metric's labels, in their order."""


class Count:
    """A number of events since the start: add to ``total``."""

    __slots__ = ("before", "idle", "total")

    def __init__(self) -> None:
        self.total = 0
        self.before = 0
        """What ``total`` was when the current interval began."""
        self.idle = 0
        """How many intervals nothing has come for."""


Weighed = tuple[float, int]
"""A value, and the number of events that had it."""


class Summary(msgspec.Struct, frozen=True):
    """The values of an interval. ``kept``: some of them, evenly chosen."""

    count: int
    sum: float
    min: float
    max: float
    deviation: float
    kept: list[Weighed]

    @property
    def mean(self) -> float:
        return self.sum / self.count


class Sample:
    """The values of events, such as the times they took."""

    __slots__ = (
        "_kept", "_max", "_min", "_skip", "_squares", "_step", "_sum", "count", "idle", "recent", "sum", "times",
    )  # fmt: skip

    def __init__(self) -> None:
        self.count = 0
        self.sum = 0.0
        """Both since the start, up to the last interval."""
        self.idle = 0
        self.recent: deque[list[Weighed]] = deque(maxlen=RECENT_INTERVALS)
        self._begin()

    def _begin(self) -> None:
        self.times = 0
        """Events of the current interval."""
        self._sum = self._squares = 0.0
        self._min, self._max = math.inf, -math.inf
        self._kept: list[Weighed] = []
        self._step = self._skip = 1

    def add(self, value: float, times: int = 1) -> None:
        """Adds ``times`` events with this value each."""
        self.times += times
        self._sum += value * times
        self._squares += value * value * times
        if value < self._min:
            self._min = value
        if value > self._max:
            self._max = value
        self._skip -= 1
        if not self._skip:
            self._keep((value, times))

    def _keep(self, value: Weighed) -> None:
        """Keeps one of ``_step`` values. When there are too many, every second goes, and half as many come."""
        self._kept.append(value)
        if len(self._kept) == KEPT_MAX:
            del self._kept[::2]
            self._step *= 2
        self._skip = self._step

    def summary(self) -> Summary | None:
        """What has come in the current interval; None if nothing has."""
        if not self.times:
            return None
        spread = self._squares - self._sum * self._sum / self.times
        deviation = math.sqrt(max(0.0, spread) / (self.times - 1)) if self.times > 1 else 0.0
        return Summary(self.times, self._sum, self._min, self._max, deviation, self._kept)

    def end_interval(self) -> None:
        self.idle = 0 if self.times else self.idle + 1
        self.count += self.times
        self.sum += self._sum
        self.recent.append(self._kept)
        self._begin()

    @property
    def totals(self) -> tuple[int, float]:
        """Number and sum of all values since the start."""
        return self.count + self.times, self.sum + self._sum

    def quantiles(self, shares: Iterable[float]) -> list[float]:
        """The values below which these shares of the last minute's events are; NaN without events."""
        values = sorted(value for kept in (*self.recent, self._kept) for value in kept)
        total = sum(times for _, times in values)
        return [_quantile(values, share * total) for share in shares]


def _quantile(values: list[Weighed], rank: float) -> float:
    seen = 0
    for value, times in values:
        seen += times
        if seen >= rank:
            return value
    return math.nan


class ShortTimes:
    """Times of events so short that measuring each would cost too much. Where there are many, one stands for others."""

    __slots__ = ("_now", "_sample", "_waiting")

    def __init__(self, sample: Sample, now: Callable[[], float]) -> None:
        self._sample = sample
        self._now = now
        self._waiting = 0

    def due(self) -> bool:
        """Counts an event. Returns whether its time has to be added."""
        self._waiting += 1
        return self._sample.times < SINGLE_MAX or self._waiting >= SHARED

    def add(self, began: float) -> None:
        """Adds the time since then. ``began``: as ``now`` told it, in seconds."""
        self._sample.add((self._now() - began) * 1000, self._waiting)
        self._waiting = 0


class Interval(NamedTuple):
    """What happened in a time that began at ``start`` or a little before (seconds since 1970)."""

    start: float
    gauges: list[tuple[Metric, Labels, float]]
    counts: list[tuple[Metric, Labels, int]]
    samples: list[tuple[Metric, Labels, Summary]]


class Metrics:
    """All metrics of one agent, and how they are shown.

    ``retention_seconds``: how long Prometheus sees metrics with labels after their last event; 0: it is off.
    """

    def __init__(self, naming: Naming | None = None, retention_seconds: float = 0.0) -> None:
        self.naming = naming or Naming()
        self.retention_seconds = retention_seconds
        self.counts: dict[tuple[Metric, Labels], Count] = {}
        self.samples: dict[tuple[Metric, Labels], Sample] = {}
        self.gauges: dict[tuple[Metric, Labels], float] = {}
        self.last: Interval | None = None
        """The last interval that is complete."""
        self.watchers: set[Callable[[], None]] = set()
        """Called at the end of each interval."""
        for metric in ALL:
            if metric.kind == COUNTER and not metric.labels:
                self.count(metric)
            elif metric.kind == SAMPLE and not metric.labels:
                self.sample(metric)

    def count(self, metric: Metric, *labels: str) -> Count:
        """The counter of a metric with these labels. Keep it."""
        found = self.counts.get((metric, labels))
        if found is None:
            found = self.counts[metric, labels] = Count()
        return found

    def sample(self, metric: Metric, *labels: str) -> Sample:
        """Like ``count``, for times and other values."""
        found = self.samples.get((metric, labels))
        if found is None:
            found = self.samples[metric, labels] = Sample()
        return found

    def set(self, metric: Metric, value: float, *labels: str) -> None:
        """Sets a gauge, for the current interval only."""
        self.gauges[metric, labels] = value

    def interval(self, now: float) -> Interval:
        """The current interval so far. ``now``: seconds since 1970."""
        return Interval(
            now,
            [(*key, value) for key, value in self.gauges.items()],
            [(*key, count.total - count.before) for key, count in self.counts.items() if count.total != count.before],
            list(self._summaries()),
        )

    def _summaries(self) -> Iterator[tuple[Metric, Labels, Summary]]:
        for (metric, labels), sample in self.samples.items():
            summary = sample.summary()
            if summary is not None:
                yield metric, labels, summary

    def end_interval(self, now: float) -> Interval:
        """Ends the current interval and begins the next."""
        self.last = self.interval(now - INTERVAL_SECONDS)
        for count in self.counts.values():
            count.idle = count.idle + 1 if count.total == count.before else 0
            count.before = count.total
        for sample in self.samples.values():
            sample.end_interval()
        self.gauges.clear()
        for watcher in list(self.watchers):
            watcher()
        return self.last
