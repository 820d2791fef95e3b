"""Applies the ``telemetry`` settings that decide which metrics are exported, and under which names."""

from collections.abc import Sequence

from pyconsul.telemetry.names import GAUGE, Metric


class Naming:
    """The configured name prefix and export filter for metrics.

    ``host`` is the hostname to include in the names of gauges, if any. ``rules`` is ``prefix_filter``, in which
    ``+prefix`` allows metrics and ``-prefix`` blocks them. The longest matching rule wins. If none matches, ``keep``
    (``filter_default``) decides.
    """

    def __init__(self, prefix: str = "consul", host: str = "", rules: Sequence[str] = (), keep: bool = True) -> None:
        self._prefix = f"{prefix}." if prefix else ""
        self._host = f"{host}." if host else ""
        self._rules = sorted((rule for rule in rules if rule[:1] in ("+", "-")), key=len, reverse=True)
        self._keep = keep

    def name(self, metric: Metric) -> str:
        """Returns a metric's exported dotted name, without the hostname."""
        return metric.name if metric.of_process else self._prefix + metric.name

    def name_with_host(self, metric: Metric) -> str:
        return self._prefix + (self._host if metric.kind == GAUGE else "") + metric.name

    def allows(self, metric: Metric) -> bool:
        if metric.of_process:
            return True
        name = self.name(metric)
        for rule in self._rules:
            if name.startswith(rule[1:]):
                return rule[0] == "+"
        return self._keep
