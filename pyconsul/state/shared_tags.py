"""Makes decoded services and checks share their equal names and tags again.

A registration gives each check its service's own name and list of tags. A snapshot has a copy of them for each check,
and so would the memory of a server that has loaded it.
"""

from typing import Any

from msgspec.structs import replace

from pyconsul.model.catalog import Check, Service


class SharedTags:
    """The distinct service names and lists of tags among the rows of one snapshot, while that snapshot is read."""

    def __init__(self) -> None:
        self._names: dict[str, str] = {}
        self._tags: dict[tuple[str, ...], list[str]] = {}

    def share(self, rows: list[Any]) -> list[Any]:
        """Returns equal rows that use the names and tags of earlier rows. All rows must be of one type."""
        if rows and isinstance(rows[0], Service):
            return [replace(row, service=self._name(row.service), tags=self._list(row.tags)) for row in rows]
        if rows and isinstance(rows[0], Check):
            return [
                replace(row, service_name=self._name(row.service_name), service_tags=self._list(row.service_tags))
                for row in rows
            ]
        return rows

    def _name(self, name: str) -> str:
        return self._names.setdefault(name, name)

    def _list(self, tags: list[str] | None) -> list[str] | None:
        return tags if tags is None else self._tags.setdefault(tuple(tags), tags)
