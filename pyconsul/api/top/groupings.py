"""Sums up load by client, token, route and resource, and by all four together."""

from collections.abc import Callable, Hashable
from itertools import takewhile
from operator import attrgetter
from typing import Any

from pyconsul.codec.utf8 import to_text
from pyconsul.model.top import KEY, Load, LoadResource, LoadRow
from pyconsul.telemetry.heavy_hitters import HeavyHitters

ROWS_MAX = 20
"""The number of top rows that a report has for each grouping and each measure, such as CPU time or requests."""
NAME_BYTES_MAX = 1024
"""The length at which names in a report are truncated. ACLs are checked against the full name first."""

GROUPINGS = {
    "All": ("client", "token", "route", "resource"),
    "Client": ("client",),
    "Token": ("token",),
    "Route": ("route",),
    "Resource": ("resource",),
}
_MEASURES: tuple[Callable[[LoadRow], float], ...] = (
    *map(attrgetter, ("cpu_seconds", "requests", "errors", "watches")),
    lambda row: row.bytes_in + row.bytes_out,
)


def common_folder(one: str, other: str) -> str:
    """Returns the longest common prefix of two keys that ends with a slash, or the key itself if they are equal."""
    if one == other:
        return one
    folders = zip(one.split("/")[:-1], other.split("/")[:-1], strict=False)
    return "".join(f"{folder}/" for folder, _ in takewhile(lambda pair: pair[0] == pair[1], folders))


class Groupings:
    """The heaviest sources of load, summed up in each of the ``GROUPINGS``.

    KV keys are grouped by their first folder after ``prefix``. A row shows the longest folder that all its keys share.
    """

    def __init__(self, prefix: bytes) -> None:
        self._prefix = to_text(prefix)
        self._sketches = {name: HeavyHitters[LoadRow](_MEASURES) for name in GROUPINGS}

    def add(self, grouping: str, subject: LoadRow, load: Load) -> None:
        """Adds load to the row of a grouping whose client, token, route or resource matches that of ``subject``."""
        fields = {name: getattr(subject, name) for name in GROUPINGS[grouping]}
        if not any(fields.values()):
            return
        sketch, key = self._sketches[grouping], tuple(map(self._group_of, fields.values()))
        row = sketch.rows.get(key)
        if row is None:
            sketch.insert(key, row := LoadRow(**fields))
        elif row.resource is not None and row.resource != (resource := fields["resource"]):
            row.resource = LoadResource(KEY, common_folder(row.resource.name or "", resource.name))
        row.add(load)

    def _group_of(self, value: Any) -> Hashable:
        if not (isinstance(value, LoadResource) and value.kind == KEY and value.name):
            return (value,)
        key = value.name
        return key[: key.find("/", len(self._prefix) if key.startswith(self._prefix) else 0) + 1] or key

    def heaviest(self) -> dict[str, list[LoadRow]]:
        return {name: sketch.heaviest(ROWS_MAX) for name, sketch in self._sketches.items()}
