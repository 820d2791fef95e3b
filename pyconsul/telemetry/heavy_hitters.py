"""A heavy-hitters sketch: the heaviest of any number of keys, by several measures at once, in bounded memory.

It is the Space-Saving algorithm, with evictions in batches. A row lacks what was added before its last eviction, which
is at most ``1 / KEPT`` of each measure's total. A key with more than that share has a row.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from heapq import nlargest
from typing import Generic, TypeVar

R = TypeVar("R")

KEPT = 100
"""For each measure, this many rows survive an eviction."""


class HeavyHitters(Generic[R]):
    """Mutable rows by key. Each of ``measures`` gives a weight of a row."""

    def __init__(self, measures: Sequence[Callable[[R], float]]) -> None:
        self.rows: dict[Hashable, R] = {}
        """Add to the weights of a row in place, and use ``insert`` for a new one."""
        self._measures = measures
        self._evicted = [0.0] * len(measures)
        """By measure, the most that a key without a row can have."""
        self._missed: dict[Hashable, list[float]] = {}
        """``_evicted`` when the row was inserted."""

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
        """The ``count`` heaviest rows of each measure, each row once, sorted by the first measure."""
        rows = self.rows.values()
        found = {id(row): row for each in self._measures for row in nlargest(count, rows, key=each) if each(row) > 0}
        return sorted(found.values(), key=self._measures[0], reverse=True)
