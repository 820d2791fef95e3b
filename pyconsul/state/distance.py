"""Sorts catalog records by the round-trip time to their nodes, as estimated from network coordinates."""

import math
from collections.abc import Iterable, Sequence

from pyconsul.model.catalog import Coordinate
from pyconsul.state.catalog import Catalog


def round_trip(one: Coordinate, other: Coordinate) -> float:
    """Returns the estimated round-trip time between two nodes, in seconds."""
    distance = math.dist(one.vec, other.vec) + one.height + other.height
    adjusted = distance + one.adjustment + other.adjustment
    return adjusted if adjusted > 0 else distance


def nearest_first(catalog: Catalog, near: str, nodes: Sequence[str], order: Iterable[int] | None = None) -> list[int]:
    """Sorts records by the estimated round-trip time from the node ``near`` to their nodes.

    ``nodes`` has the node of each record, and the result has the records' positions in it. Records on ``near`` itself
    come first, and those on nodes without a coordinate come last. Ties keep their ``order``, by default that of
    ``nodes``. If ``near`` has no coordinate, the order is unchanged.
    """
    origin, order = catalog.coordinate(near), range(len(nodes)) if order is None else order
    if origin is None:
        return list(order)

    def distance_of(coordinate: Coordinate | None) -> float:
        if coordinate is None:
            return math.inf
        return -1.0 if coordinate is origin else round_trip(origin, coordinate)

    distinct = set(nodes)  # Many records may share a node.
    coordinates = map(catalog.coordinate_table.get, map(str.lower, distinct))
    distances = dict(zip(distinct, map(distance_of, coordinates), strict=True))
    return sorted(order, key=list(map(distances.__getitem__, nodes)).__getitem__)
