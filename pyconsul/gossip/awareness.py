"""Lifeguard's local health awareness: a member that misses acks suspects itself, and probes more slowly.

Missing nacks, and accusations that the member has to refute, suggest that its own connection is bad, and raise a score.
Acks lower the score again.
"""


class Awareness:
    """This member's health score, which stretches its probes. It ranges from 0 (healthy) to ``multiplier_max`` - 1."""

    def __init__(self, multiplier_max: int) -> None:
        self._limit = max(0, multiplier_max - 1)
        self.score = 0

    def apply(self, delta: int) -> None:
        self.score = min(max(0, self.score + delta), self._limit)

    def scale(self, seconds: float) -> float:
        return seconds * (self.score + 1)
