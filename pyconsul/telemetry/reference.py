"""All metrics in Markdown, for docs/reference/metrics.md (packaging/reference.py)."""

from __future__ import annotations

import sys

from pyconsul.telemetry.differences import ABSENT, DIFFERENT
from pyconsul.telemetry.formats import PROMETHEUS_KINDS
from pyconsul.telemetry.names import ALL, Metric


def reference() -> str:
    """The table of all metrics, and the sections on how they differ from Consul's."""
    lines = ["| name | kind | labels | meaning |", "| --- | --- | --- | --- |"]
    lines += [_row(metric) for metric in sorted(ALL, key=lambda metric: (metric.of_process, metric.name.lower()))]
    lines += _section("Differences from Consul", "difference", DIFFERENT)
    lines += _section("Metrics of Consul that are absent", "reason", ABSENT)
    return "\n".join(lines) + "\n"


def _section(title: str, column: str, texts: dict[str, str]) -> list[str]:
    rows = [f"| `{'`, `'.join(names.split())}` | {text} |" for names, text in texts.items()]
    return ["", f"## {title}", "", f"| names | {column} |", "| --- | --- |", *rows]


def _row(metric: Metric) -> str:
    labels = ", ".join(f"`{label}`" for label in metric.labels)
    text = metric.help.replace(", in milliseconds", "")
    kind = PROMETHEUS_KINDS[metric.kind] + ("" if text == metric.help else ", ms")
    return f"| `{metric.name}` | {kind} | {labels} | {text} |"


if __name__ == "__main__":
    sys.stdout.write(reference())
