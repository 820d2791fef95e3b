"""The error bound and the memory bound of the heavy-hitters sketch."""

from collections import Counter
from operator import itemgetter
from unittest import mock

from hypothesis import given
from hypothesis import strategies as st

from pyconsul.telemetry import heavy_hitters
from pyconsul.telemetry.heavy_hitters import KEPT, HeavyHitters


def sketch_of(events):
    """Each event, like each row, is two weights and a key."""
    sketch = HeavyHitters([itemgetter(0), itemgetter(1)])
    for first, second, key in events:
        if key not in sketch.rows:
            sketch.insert(key, [0, 0, key])
        sketch.rows[key][0] += first
        sketch.rows[key][1] += second
        assert len(sketch.rows) <= 4 * heavy_hitters.KEPT
    return sketch


@given(st.randoms(use_true_random=True), st.integers(1, 6))
def test_sketch_never_overcounts_and_undercounts_by_a_bounded_share_of_the_total(random, kept):
    events = [(1, int(random.paretovariate(1)), int(random.paretovariate(0.3))) for _ in range(300)]
    with mock.patch.object(heavy_hitters, "KEPT", kept):
        rows = sketch_of(events).rows
    for measure in (0, 1):
        exact = Counter()
        for event in events:
            exact[event[2]] += event[measure]
        for key, weight in exact.items():
            assert 0 <= weight - rows.get(key, (0, 0))[measure] <= exact.total() / kept


def test_a_steady_key_overtakes_the_keys_that_filled_the_sketch_before():
    early = [(300, 300, f"early {number}") for number in range(4 * KEPT)]
    late = [(1, 0, "steady" if number % 2 else number) for number in range(10_000)]
    assert sketch_of(early + late).heaviest(1)[0][2] == "steady"


def test_heaviest_returns_the_top_keys_by_each_of_the_sketchs_two_weights_without_duplicates():
    sketch = sketch_of([(9, 9, "both"), (1, 5, "second"), (5, 1, "first"), (2, 2, "neither")])
    assert [key for *_, key in sketch.heaviest(2)] == ["both", "first", "second"]
