"""Records sorted by the distance of their nodes."""

from __future__ import annotations

import pytest

from pyconsul.model.catalog import Check, Coordinate, Instance, Node, Service
from pyconsul.state.distance import nearest_first, round_trip
from pyconsul.state.store import Store

PLACES = {"a": 0.3, "b": 0.1, "c": 0.0}


def at(node: str, place: float, adjustment: float = 0.0) -> Coordinate:
    return Coordinate(node, [place] + [0.0] * 7, 1.5, adjustment, 0.001)


@pytest.fixture
def store() -> Store:
    found = Store()
    for name in ("a", "b", "c", "unknown"):
        found.catalog.node_table.put(Node("", name, "10.0.0.1", "dc1"))
        if name in PLACES:
            found.catalog.coordinate_table.put(at(name, PLACES[name]))
    return found


@pytest.mark.parametrize(
    ("near", "order"),
    [("c", "c b a unknown"), ("A", "a b c unknown"), ("unknown", "a b c unknown"), ("nobody", "a b c unknown")],
)
def test_nodes_instances_and_checks_are_sorted_nearest_first(store: Store, near: str, order: str) -> None:
    nodes = store.catalog.nodes()
    assert " ".join(node.node for node in nearest_first(store.catalog, near, nodes)) == order
    instances = [Instance(node, Service(node.node, "w", "w")) for node in nodes]
    assert " ".join(one.node.node for one in nearest_first(store.catalog, near, instances)) == order
    checks = [Check(node.node, "c", "c") for node in nodes]
    assert " ".join(check.node for check in nearest_first(store.catalog, near, checks)) == order


def test_round_trip_estimate_includes_adjustments_unless_it_would_be_negative() -> None:
    assert round_trip(at("a", 0.01, -0.001), at("b", 0.0)) == pytest.approx(0.011)
    assert round_trip(at("a", 0.01, -1.0), at("b", 0.0)) == pytest.approx(0.012)
