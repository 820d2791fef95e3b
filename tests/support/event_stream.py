"""Reads Server-Sent Events for tests, independently of the parser in the Python client."""

import json
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple


class Event(NamedTuple):
    """A heartbeat has no name and no data."""

    name: str
    id: int | None
    data: Any


def events(lines: Iterable[bytes]) -> Iterator[Event]:
    """An incomplete event at the end is dropped."""
    fields: dict[str, str] = {}
    for line in lines:
        if line == b"\n":
            id_ = int(fields["id"]) if "id" in fields else None
            yield Event(fields.get("event", ""), id_, json.loads(fields.get("data", "null")))
            fields = {}
        else:
            name, _, value = line.decode().removesuffix("\n").partition(": ")
            fields[name] = value
