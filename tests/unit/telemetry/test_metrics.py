"""Intervals of metrics, and their quantiles."""

import math

from hypothesis import given
from hypothesis import strategies as st

from pyconsul.telemetry.metrics import (
    RECENT_INTERVALS,
    RETAINED_MAX,
    SAMPLE_EVERY,
    UNSAMPLED_MAX,
    Metrics,
    Sample,
    SampledTimer,
)
from pyconsul.telemetry.names import API_HTTP, KVS_APPLY, RAFT_APPLY, RAFT_PEERS


def test_ended_interval_holds_its_counters_gauges_and_sample_summaries() -> None:
    metrics = Metrics()
    metrics.count(RAFT_APPLY).total += 3
    metrics.set(RAFT_PEERS, 5)
    metrics.sample(API_HTTP, "GET", "v1_kv_").add(2.0, times=3)
    metrics.sample(API_HTTP, "GET", "v1_kv_").add(6.0)
    ended = metrics.end_interval(1000.0)
    assert ended.counts == [(RAFT_APPLY, (), 3)]
    assert ended.gauges == [(RAFT_PEERS, (), 5)]
    ((metric, labels, summary),) = ended.samples
    assert (metric, labels) == (API_HTTP, ("GET", "v1_kv_"))
    assert (summary.count, summary.sum, summary.min, summary.max, summary.mean) == (4, 12.0, 2.0, 6.0, 3.0)
    assert math.isclose(summary.deviation, 2.0)
    assert metrics.last is ended


def test_a_metrics_interval_carries_over_no_counts_gauges_or_samples_from_the_previous_interval() -> None:
    metrics = Metrics()
    metrics.count(RAFT_APPLY).total += 3
    metrics.sample(KVS_APPLY).add(1.0)
    metrics.set(RAFT_PEERS, 5)
    metrics.end_interval(1000.0)
    ended = metrics.end_interval(1010.0)
    assert (ended.counts, ended.gauges, ended.samples) == ([], [], [])
    assert metrics.count(RAFT_APPLY).total == 3 and metrics.sample(KVS_APPLY).totals == (1, 1.0)


def test_ending_a_metrics_interval_calls_the_registered_callbacks() -> None:
    metrics, told = Metrics(), []
    metrics.watchers.add(lambda: told.append(metrics.last))
    ended = metrics.end_interval(10.0)
    assert told == [ended]


def test_quantiles_are_those_of_the_last_minute() -> None:
    sample = Sample()
    assert math.isnan(sample.quantiles([0.5])[0])
    sample.add(100.0)
    for _ in range(RECENT_INTERVALS):
        sample.end_interval()
    assert sample.quantiles([0.5]) == [100.0]
    sample.end_interval()
    assert math.isnan(sample.quantiles([0.5])[0])


def test_value_added_with_a_repeat_count_has_that_weight_in_quantiles() -> None:
    sample = Sample()
    sample.add(1.0, times=90)
    sample.add(9.0, times=10)
    assert sample.quantiles([0.5, 0.9, 0.99]) == [1.0, 1.0, 9.0]


@given(st.integers(1, 20_000))
def test_size_limited_sample_keeps_exact_count_and_max_and_approximate_quantiles(count: int) -> None:
    sample = Sample()
    for value in range(count):
        sample.add(float(value))
    summary = sample.summary()
    assert summary is not None
    assert summary.count == count and summary.max == count - 1 and len(summary.kept) < RETAINED_MAX
    for share, found in zip((0.1, 0.5, 0.9), sample.quantiles((0.1, 0.5, 0.9)), strict=True):
        assert abs(found - share * count) <= 1 + count / 20


@given(st.lists(st.integers(1, 3 * UNSAMPLED_MAX), min_size=1, max_size=4))
def test_sampled_timer_counts_nearly_all_events_while_measuring_only_some(intervals: list[int]) -> None:
    sample, clock = Sample(), iter(range(10**6))
    times = SampledTimer(sample, lambda: next(clock))
    happened = 0
    for events in intervals:
        measured = 0
        for _ in range(events):
            if times.due():
                times.add(next(clock))
                measured += 1
        happened += events
        assert 0 <= happened - sample.totals[0] < SAMPLE_EVERY
        assert measured <= UNSAMPLED_MAX + events / SAMPLE_EVERY
        sample.end_interval()
    assert sample.sum == sample.count * 1000.0


def test_sampled_timer_records_every_event_at_once_while_events_are_few() -> None:
    sample = Sample()
    times = SampledTimer(sample, lambda: 5.0)
    for count in (1, 2, 3):
        assert times.due()
        times.add(4.0)
        assert sample.totals == (count, count * 1000.0)
