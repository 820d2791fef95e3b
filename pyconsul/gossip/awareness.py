"""Lifeguard's local health awareness: a member that misses acks suspects itself, and probes more slowly.

Missing nacks, and claims that it has to refute, suggest that its own connection is bad. Acks lower the score again.
"""

from __future__ import annotations


class Awareness:
    """``score``: 0 is healthy, up to ``multiplier_max`` - 1."""

    def __init__(self, multiplier_max: int) -> None:
        self._limit = max(0, multiplier_max - 1)
        self.score = 0

    def apply(self, delta: int) -> None:
        self.score = min(max(0, self.score + delta), self._limit)

    def scale(self, seconds: float) -> float:
        return seconds * (self.score + 1)
