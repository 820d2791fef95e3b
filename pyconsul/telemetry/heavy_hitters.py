"""A heavy-hitters sketch, which finds the top keys of an unbounded set by several measures, in bounded memory.

It uses the Space-Saving algorithm, with evictions in batches. A key's row of counters misses whatever was counted
before the key was last evicted, which is at most ``1 / KEPT`` of each measure's total. A key with more than that share
always has a row.
"""

from collections.abc import Callable, Hashable, Sequence
from heapq import nlargest

KEPT = 100
"""For each measure, this many rows survive an eviction."""


class HeavyHitters[R]:
    """A bounded table with a mutable row of counters per key, which evicts the lightest rows when it is full.

    Each function in ``measures`` returns one weight of a row.
    """

    def __init__(self, measures: Sequence[Callable[[R], float]]) -> None:
        self.rows: dict[Hashable, R] = {}
        """The tracked rows, by key. Callers update an existing row in place, and add a new one with ``insert``."""
        self._measures = measures
        self._evicted = [0.0] * len(measures)
        """For each measure, an upper bound on the weight of any key that has no row."""
        self._missed: dict[Hashable, list[float]] = {}
        """For each key, the most weight that its row may have missed: the value of ``_evicted`` at its insertion."""

    def insert(self, key: Hashable, row: R) -> None:
        if len(self.rows) >= 2 * KEPT * len(self._measures):
            self._evict()
        self.rows[key], self._missed[key] = row, self._evicted

    def _evict(self) -> None:
        kept: list[Hashable] = []
        self._evicted = self._evicted.copy()
        for at, measure in enumerate(self._measures):
            bounds = {key: measure(row) + self._missed[key][at] for key, row in self.rows.items()}
            *heaviest, following = nlargest(KEPT + 1, bounds, key=bounds.__getitem__)
            kept += heaviest
            self._evicted[at] = max(self._evicted[at], bounds[following])
        self.rows = {key: self.rows[key] for key in kept}
        self._missed = {key: self._missed[key] for key in kept}

    def heaviest(self, count: int) -> list[R]:
        """Returns the ``count`` heaviest rows by each measure, without duplicates, sorted by the first measure."""
        rows = self.rows.values()
        found = {id(row): row for each in self._measures for row in nlargest(count, rows, key=each) if each(row) > 0}
        return sorted(found.values(), key=self._measures[0], reverse=True)
