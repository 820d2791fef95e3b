"""Sorts catalog records by the round-trip time to their nodes, as estimated from network coordinates."""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Protocol, TypeVar

from pyconsul.model.catalog import Coordinate, Node
from pyconsul.state.catalog import Catalog


class OnNode(Protocol):
    """A record that belongs to a node, or is one."""

    @property
    def node(self) -> Node | str: ...


Record = TypeVar("Record", bound=OnNode)


def round_trip(one: Coordinate, other: Coordinate) -> float:
    """Returns the estimated round-trip time between two nodes, in seconds."""
    distance = math.dist(one.vec, other.vec) + one.height + other.height
    adjusted = distance + one.adjustment + other.adjustment
    return adjusted if adjusted > 0 else distance


def nearest_first(catalog: Catalog, near: str, records: Iterable[Record]) -> list[Record]:
    """Sorts records by the estimated round-trip time from the node ``near`` to their nodes.

    Records on ``near`` itself come first, and those on nodes without a coordinate come last. Ties keep their order. If
    ``near`` has no coordinate, the order is unchanged.
    """
    origin = catalog.coordinate(near)
    if origin is None:
        return list(records)

    def distance_of(node: str) -> float:
        if node.lower() == origin.node.lower():
            return -1.0
        coordinate = catalog.coordinate(node)
        return math.inf if coordinate is None else round_trip(origin, coordinate)

    distances: dict[str, float] = {}  # Distances are cached by node, since many records may share a node.

    def distance(record: Record) -> float:
        node = record.node if isinstance(record.node, str) else record.node.node
        found = distances.get(node)
        if found is None:
            found = distances[node] = distance_of(node)
        return found

    return sorted(records, key=distance)
