"""Generates the Markdown reference of all metrics, which packaging/reference.py puts into docs/reference/metrics.md."""

import sys

from pyconsul.telemetry.differences import ABSENT, DIFFERENT
from pyconsul.telemetry.formats import PROMETHEUS_KINDS
from pyconsul.telemetry.names import ALL, Metric

_TOPICS = {
    "Server health and backups": "agent.crash_time autopilot. server. snapshot.",
    "Raft": "raft.",
    "Verification of the replicated state": "raft.verification.",
    "HTTP, DNS and RPC requests": "api. dns. client. rpc. blocking_query.",
    "Latency by operation": "kvs. txn. session. catalog. prepared-query.",
    "State machine": "fsm.",
    "ACLs and anti-entropy": "acl. agent.sync.",
    "Certificates": "agent.tls. mesh.",
    "Replication between datacenters": "leader.replication.",
    "Streaming": "subscriptions.",
    "Amount of data": "state. session_ttl.",
    "Gossip": "members. memberlist. serf.",
    "Memory, CPU and event loop": "runtime. process_ version",
    "Old names": "consul.",
}
"""The headings, each with the prefixes of its metrics. A metric goes to the last one that matches."""


def reference() -> str:
    """Returns Markdown with the tables of all metrics, and the sections on how they differ from Consul's."""
    metrics = sorted(ALL, key=lambda metric: (metric.of_process, metric.name.lower()))
    lines = []
    for topic in _TOPICS:
        lines += ["", f"### {topic}", "", "| name | kind | labels | meaning |", "| --- | --- | --- | --- |"]
        lines += [_row(metric) for metric in metrics if _topic(metric) == topic]
    lines += _section("Differences from Consul", "difference", DIFFERENT)
    lines += _section("Metrics of Consul that are absent", "reason", ABSENT)
    return "\n".join(lines).lstrip() + "\n"


def _topic(metric: Metric) -> str:
    return [topic for topic, prefixes in _TOPICS.items() if metric.name.startswith(tuple(prefixes.split()))][-1]


def _section(title: str, column: str, texts: dict[str, str]) -> list[str]:
    rows = [f"| `{'`, `'.join(names.split())}` | {text} |" for names, text in texts.items()]
    return ["", f"## {title}", "", f"| names | {column} |", "| --- | --- |", *rows]


def _row(metric: Metric) -> str:
    labels = ", ".join(f"`{label}`" for label in metric.labels)
    return f"| `{metric.name}` | {PROMETHEUS_KINDS[metric.kind]} | {labels} | {metric.help} |"


if __name__ == "__main__":
    sys.stdout.write(reference())
