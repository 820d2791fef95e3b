"""Records sorted by the distance of their nodes."""

import pytest

from pyconsul.model.catalog import Coordinate, Node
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
def test_records_are_sorted_by_the_distance_of_their_nodes(store: Store, near: str, order: str) -> None:
    nodes = [node.node for node in store.catalog.nodes()]
    assert " ".join(nodes[at] for at in nearest_first(store.catalog, near, nodes)) == order


def test_records_on_the_same_node_keep_their_given_order(store: Store) -> None:
    assert nearest_first(store.catalog, "a", ["b", "a", "B", "A"], [2, 3, 0, 1]) == [3, 1, 2, 0]


def test_round_trip_estimate_includes_adjustments_unless_it_would_be_negative() -> None:
    assert round_trip(at("a", 0.01, -0.001), at("b", 0.0)) == pytest.approx(0.011)
    assert round_trip(at("a", 0.01, -1.0), at("b", 0.0)) == pytest.approx(0.012)
