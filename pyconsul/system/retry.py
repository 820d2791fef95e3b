"""How long to wait before the next attempt: exponential backoff with a cap and jitter."""

import os
import random as _random
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyconsul.system.clock import Random

JITTER_SOURCE = _random.Random()
"""The default random generator for retry jitter. Simulations seed it to be deterministic."""
# Reseed after a fork, or all workers of a preforking server would retry at the same moments.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=JITTER_SOURCE.seed)

_DOUBLINGS_MAX = 64


class RetryPolicy(NamedTuple):
    """An exponential backoff, whose delay starts at ``first_seconds`` and doubles up to ``max_seconds``.

    If ``max_seconds`` is 0, the delay does not grow. Each delay is shortened by a random fraction of up to ``jitter``,
    so that agents that failed together do not retry together.
    """

    first_seconds: float
    max_seconds: float = 0.0
    jitter: float = 0.2

    def delay(self, failures: int = 1, random: Random = JITTER_SOURCE) -> float:
        """Returns the seconds to wait before the next attempt, after ``failures`` consecutive failures."""
        doubled = self.first_seconds * 2.0 ** min(failures - 1, _DOUBLINGS_MAX)
        return max(self.first_seconds, min(doubled, self.max_seconds)) * random.uniform(1 - self.jitter, 1)
