"""Renders metrics as JSON objects, in Prometheus' text format, as statsd lines, and as the dump of SIGUSR1."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, NamedTuple

from pyconsul.codec.quote import escaped
from pyconsul.telemetry.metrics import INTERVAL_SECONDS, Interval, Labels, Metrics, Sample, Summary
from pyconsul.telemetry.names import ALL, COUNTER, GAUGE, NETWORK, SAMPLE, Metric
from pyconsul.telemetry.naming import Naming

QUANTILES = (0.5, 0.9, 0.99)
_QUANTILE_LABELS = tuple(f'quantile="{level}"' for level in QUANTILES)
PROMETHEUS_KINDS = {GAUGE: "gauge", COUNTER: "counter", SAMPLE: "summary"}
_NEVER_EXPIRING = ((), (NETWORK,))
"""The label sets whose series stay in the Prometheus output, however long they have been idle."""
_UNSAFE = str.maketrans(". -=/", "_____")
_ESCAPED = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})

# JSON


def as_objects(interval: Interval, naming: Naming) -> dict[str, Any]:
    """Converts an interval's metrics to the JSON structure that ``/v1/agent/metrics`` returns."""

    def visible(rows: Sequence[tuple[Metric, Labels, Any]]) -> Iterator[tuple[dict[str, Any], Any]]:
        named = [(naming.name_with_host(metric), labels, metric, value) for metric, labels, value in rows]
        for name, labels, metric, value in sorted(named, key=lambda row: row[:2]):
            if naming.allows(metric) and not metric.of_process:
                yield {"Name": name, "Labels": dict(zip(metric.labels, labels, strict=True))}, value

    return {
        "Timestamp": _timestamp(interval.start),
        "Gauges": [{**row, "Value": value} for row, value in visible(interval.gauges)],
        "Points": [],
        "Counters": [{**row, **_numbers(Summary(n, n, 1, 1, 0, []))} for row, n in visible(interval.counts)],
        "Samples": [{**row, **_numbers(summary)} for row, summary in visible(interval.samples)],
    }


def _timestamp(seconds: float) -> str:
    """Formats a Unix time, rounded down to the start of its metrics interval."""
    return f"{datetime.fromtimestamp(seconds // INTERVAL_SECONDS * INTERVAL_SECONDS, UTC):%Y-%m-%d %H:%M:%S} +0000 UTC"


def _numbers(summary: Summary) -> dict[str, float]:
    return {
        "Count": summary.count,
        "Rate": summary.sum / INTERVAL_SECONDS,
        "Sum": summary.sum,
        "Min": summary.min,
        "Max": summary.max,
        "Mean": summary.mean,
        "Stddev": summary.deviation,
    }


# The dump on SIGUSR1


def as_dump(interval: Interval, naming: Naming) -> Iterator[str]:
    """Yields an interval's metrics as the lines that Consul writes on SIGUSR1.

    ``LastUpdated`` is the interval's end.
    """
    shown, end = as_objects(interval, naming), _timestamp(interval.start + INTERVAL_SECONDS)
    for kind in ("Gauges", "Counters", "Samples"):
        for row in shown[kind]:
            if kind == "Gauges":
                values = f"{row['Value']:.3f}"
            else:
                names = ("Min", "Mean", "Max", "Stddev", "Sum") if row["Stddev"] else ("Sum",)
                numbers = " ".join(f"{name}: {row[name]:.3f}" for name in names)
                values = f"Count: {row['Count']} {numbers} LastUpdated: {end}"
            name = escaped(_flat_name(row["Name"], row["Labels"].values()))
            yield f"[{shown['Timestamp']}][{kind[0]}] '{name}': {values}\n"


# Prometheus


def as_prometheus(metrics: Metrics) -> str:
    """Renders the metrics in Prometheus' text format: totals since startup, gauges, and the last minute's quantiles.

    A gauge without a value is left out, because NaN would spoil every sum over the agents.
    """
    families, idle_max = _families(metrics.naming), metrics.retention_seconds / INTERVAL_SECONDS
    series: defaultdict[Metric, list[str]] = defaultdict(list)

    def is_shown(metric: Metric, idle: int) -> bool:
        return metric in families and (idle <= idle_max or metric.labels in _NEVER_EXPIRING)

    for metric, (name, _) in families.items():
        if metric.kind == COUNTER and metric.labels not in _NEVER_EXPIRING:
            # Like Consul, export an unlabelled series of 0, so that sum() has a value before the first event.
            series[metric].append(f"{name} 0\n")
    for (metric, labels), value in {**_gauges_of(metrics.last), **metrics.gauges}.items():
        if metric in families:
            series[metric].append(f"{families[metric].name}{_label_set(metric, labels)} {_number(value)}\n")
    for (metric, labels), count in metrics.counts.items():
        if is_shown(metric, count.idle):
            series[metric].append(f"{families[metric].name}{_label_set(metric, labels)} {_number(count.total)}\n")
    for (metric, labels), sample in metrics.samples.items():
        if is_shown(metric, sample.idle):
            series[metric].append(_summary_lines(families[metric].name, _label_set(metric, labels), sample))
    return "".join([each.header + "".join(series[metric]) for metric, each in families.items() if metric in series])


def _summary_lines(name: str, label_set: str, sample: Sample) -> str:
    begin = f"{name}{label_set[:-1]}," if label_set else name + "{"
    lines = ""
    for label, value in zip(_QUANTILE_LABELS, sample.quantiles(QUANTILES), strict=True):
        lines += f"{begin}{label}}} {_number(value)}\n"
    number, total = sample.totals
    return f"{lines}{name}_sum{label_set} {_number(total)}\n{name}_count{label_set} {number}\n"


def _label_set(metric: Metric, labels: Labels) -> str:
    """Formats a series' labels in braces, or returns "" if it has none."""
    if not labels:
        return ""
    pairs = [f'{name}="{text.translate(_ESCAPED)}"' for name, text in zip(metric.labels, labels, strict=False)]
    return f"{{{','.join(pairs)}}}"


def _number(value: float) -> str:
    return "NaN" if value != value else f"{value:.17g}"


def _gauges_of(interval: Interval | None) -> dict[tuple[Metric, Labels], float]:
    if interval is None:
        return {}
    return {(metric, labels): value for metric, labels, value in interval.gauges}


class _Family(NamedTuple):
    """A metric's name in Prometheus, and the HELP and TYPE lines that precede its series."""

    name: str
    header: str


@lru_cache(1)
def _families(naming: Naming) -> dict[Metric, _Family]:
    """Returns the metrics that are exported. The result is cached, so callers must not modify it."""
    found = {}
    for metric in filter(naming.allows, ALL):
        name = naming.name(metric).translate(_UNSAFE)
        kind = "counter" if name.endswith("_total") else PROMETHEUS_KINDS[metric.kind]
        found[metric] = _Family(name, f"# HELP {name} {metric.help}\n# TYPE {name} {kind}\n")
    return found


# statsd


def as_statsd(interval: Interval, naming: Naming) -> Iterator[str]:
    """Yields an interval's metrics as lines for statsd and statsite.

    That protocol has no labels, so label values are appended to the name.
    """

    def name(metric: Metric, labels: Labels) -> str:
        return _flat_name(naming.name_with_host(metric), labels)

    for metric, labels, value in interval.gauges:
        if naming.allows(metric) and not metric.of_process:
            yield f"{name(metric, labels)}:{value:.6f}|g"
    for metric, labels, number in interval.counts:
        if naming.allows(metric):
            yield f"{name(metric, labels)}:{number:.6f}|c"
    for metric, labels, summary in interval.samples:
        if naming.allows(metric):
            flat = name(metric, labels)
            yield from (f"{flat}:{value:.6f}|ms{rate}" for value, rate in _sampled_values(summary))


def _flat_name(name: str, labels: Iterable[str]) -> str:
    return ".".join([name, *labels]).replace(":", "_").replace(" ", "_")


def as_dogstatsd(interval: Interval, naming: Naming, tags: Sequence[str]) -> Iterator[str]:
    """Yields an interval's metrics as DogStatsD lines, with their labels as tags."""

    def line(metric: Metric, labels: Labels, value: float, kind: str) -> str:
        pairs = [f"{key}:{text}" for key, text in zip(metric.labels, labels, strict=True)]
        mark = "|#" if tags or pairs else ""
        return f"{naming.name(metric).replace(':', '_')}:{value:.6f}|{kind}{mark}{','.join([*tags, *pairs])}"

    for metric, labels, value in interval.gauges:
        if naming.allows(metric) and not metric.of_process:
            yield line(metric, labels, value, "g")
    for metric, labels, number in interval.counts:
        if naming.allows(metric):
            yield line(metric, labels, number, "c")
    for metric, labels, summary in interval.samples:
        if naming.allows(metric):
            yield from (line(metric, labels, value, f"ms{rate}") for value, rate in _sampled_values(summary))


def _sampled_values(summary: Summary) -> Iterator[tuple[float, str]]:
    """Yields each retained value with its statsd sample rate suffix, by which the receiver scales the count."""
    weight = summary.count / sum(times for _, times in summary.kept)
    for value, times in summary.kept:
        events = times * weight
        yield value, "" if events == 1 else f"|@{1 / events:.6f}"
