"""The metrics registry: counters, samples and gauges, aggregated in intervals.

Instrumented code keeps its ``Count`` or ``Sample``, and adds to it once per batch of events. The owner of ``Metrics``
sets the gauges and calls ``end_interval`` regularly.
"""

import math
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate, chain
from operator import itemgetter
from typing import NamedTuple

import msgspec

from pyconsul.telemetry.names import ALL, COUNTER, SAMPLE, Metric
from pyconsul.telemetry.naming import Naming

INTERVAL_SECONDS = 10
RECENT_INTERVALS = 6
"""The number of past intervals that quantiles cover, which makes one minute."""
RETAINED_MAX = 128
"""The most values that a sample retains per interval, for its quantiles."""
UNSAMPLED_MAX = 1000
"""``SampledTimer`` times every event up to this many per interval."""
SAMPLE_EVERY = 64
"""Beyond ``UNSAMPLED_MAX`` events, ``SampledTimer`` times one event in this many, and weights it accordingly."""

Labels = tuple[str, ...]
"""The values of a metric's labels, in their order."""


class Count:
    """A counter of events since startup. Callers increment ``total`` directly."""

    __slots__ = ("before", "idle", "total")

    def __init__(self) -> None:
        self.total = 0
        self.before = 0
        """What ``total`` was when the current interval began."""
        self.idle = 0
        """The number of intervals since the last event."""


WeightedValue = tuple[float, int]
"""A value, and the number of events that had it."""


class Summary(msgspec.Struct, frozen=True):
    """The statistics of a sampled metric over one interval. ``kept`` is an evenly spaced subset of the values."""

    count: int
    sum: float
    min: float
    max: float
    deviation: float
    kept: list[WeightedValue]

    @property
    def mean(self) -> float:
        return self.sum / self.count


class Sample:
    """The distribution of a value, such as a latency."""

    __slots__ = (
        "_max",
        "_min",
        "_retained",
        "_skip",
        "_squares",
        "_step",
        "_sum",
        "count",
        "idle",
        "recent",
        "sum",
        "times",
    )  # fmt: skip

    def __init__(self) -> None:
        self.count = 0
        self.sum = 0.0
        """The sum of the values of all completed intervals. ``count`` is the number of these values."""
        self.idle = 0
        self.recent: deque[list[WeightedValue]] = deque(maxlen=RECENT_INTERVALS)
        self._begin()

    def _begin(self) -> None:
        self.times = 0
        """The number of events in the current interval."""
        self._sum = self._squares = 0.0
        self._min, self._max = math.inf, -math.inf
        self._retained: list[WeightedValue] = []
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
            self._retain((value, times))

    def _retain(self, value: WeightedValue) -> None:
        """Stores a value for the quantiles, which use one in ``_step`` values.

        When the buffer is full, drops every second value and halves the sampling rate.
        """
        self._retained.append(value)
        if len(self._retained) == RETAINED_MAX:
            del self._retained[::2]
            self._step *= 2
        self._skip = self._step

    def summary(self) -> Summary | None:
        """Returns the statistics of the current interval, or None if it has no events."""
        if not self.times:
            return None
        spread = self._squares - self._sum * self._sum / self.times
        deviation = math.sqrt(max(0.0, spread) / (self.times - 1)) if self.times > 1 else 0.0
        return Summary(self.times, self._sum, self._min, self._max, deviation, self._retained)

    def end_interval(self) -> None:
        self.idle = 0 if self.times else self.idle + 1
        self.count += self.times
        self.sum += self._sum
        self.recent.append(self._retained)
        self._begin()

    @property
    def totals(self) -> tuple[int, float]:
        """Number and sum of all values since the start."""
        return self.count + self.times, self.sum + self._sum

    def quantiles(self, shares: Iterable[float]) -> list[float]:
        """Returns the requested quantiles (0 to 1) of the last minute's values, or NaN for each if there are none."""
        values = sorted(chain(*self.recent, self._retained), key=itemgetter(0))
        if not values:
            return [math.nan for _ in shares]
        ranks = list(accumulate(map(itemgetter(1), values)))
        return [values[bisect_left(ranks, share * ranks[-1])][0] for share in shares]


class SampledTimer:
    """A timer for events so short that timing each would cost too much. Under load, it times only a sample of them."""

    __slots__ = ("_now", "_pending", "_sample")

    def __init__(self, sample: Sample, now: Callable[[], float]) -> None:
        self._sample = sample
        self._now = now
        self._pending = 0

    def due(self) -> bool:
        """Counts an event, and returns whether the caller should time it and call ``add``."""
        self._pending += 1
        return self._sample.times < UNSAMPLED_MAX or self._pending >= SAMPLE_EVERY

    def add(self, began: float) -> None:
        """Records an event's duration. ``began`` is its start in seconds, read from the timer's clock."""
        self._sample.add((self._now() - began) * 1000, self._pending)
        self._pending = 0


class Interval(NamedTuple):
    """The metrics of an interval that began at ``start`` or a little before (seconds since 1970)."""

    start: float
    gauges: list[tuple[Metric, Labels, float]]
    counts: list[tuple[Metric, Labels, int]]
    samples: list[tuple[Metric, Labels, Summary]]


class Metrics:
    """The registry of one agent's counters, samples and gauges.

    ``retention_seconds`` is how long a labelled series stays in the Prometheus output after its last event. A series
    whose only label is ``network`` never expires. 0 disables the Prometheus format.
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
        """Callbacks that are called at the end of each interval."""
        for metric in ALL:
            if metric.kind == COUNTER and not metric.labels:
                self.count(metric)
            elif metric.kind == SAMPLE and not metric.labels:
                self.sample(metric)

    def count(self, metric: Metric, *labels: str) -> Count:
        """Returns the counter of a metric with these labels. Keep the result, to avoid a lookup per event."""
        found = self.counts.get((metric, labels))
        if found is None:
            found = self.counts[metric, labels] = Count()
        return found

    def sample(self, metric: Metric, *labels: str) -> Sample:
        """Returns the ``Sample`` of a metric with these labels. Keep the result, to avoid a lookup per event."""
        found = self.samples.get((metric, labels))
        if found is None:
            found = self.samples[metric, labels] = Sample()
        return found

    def set(self, metric: Metric, value: float, *labels: str) -> None:
        """Sets a gauge, for the current interval only."""
        self.gauges[metric, labels] = value

    def interval(self, now: float) -> Interval:
        """Returns the metrics of the current, unfinished interval. ``now`` is the Unix time."""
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
