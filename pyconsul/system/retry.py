"""How long to wait before the next attempt: exponential backoff with a cap and jitter."""

from __future__ import annotations

import os
import random as _random
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyconsul.system.clock import Random

JITTER_SOURCE = _random.Random()
"""For callers that have no generator of their own. A simulation seeds it."""
if hasattr(os, "register_at_fork"):  # the workers of a preforking server would all retry together
    os.register_at_fork(after_in_child=JITTER_SOURCE.seed)

_DOUBLINGS_MAX = 64


class RetryPolicy(NamedTuple):
    """The delay begins at ``first_seconds`` and doubles up to ``max_seconds``; without that, it does not grow.

    ``jitter``: up to this share is taken off at random, so that agents that failed together do not retry together.
    """

    first_seconds: float
    max_seconds: float = 0.0
    jitter: float = 0.2

    def delay(self, failures: int = 1, random: Random = JITTER_SOURCE) -> float:
        """The seconds to wait after so many failures in a row."""
        doubled = self.first_seconds * 2.0 ** min(failures - 1, _DOUBLINGS_MAX)
        return max(self.first_seconds, min(doubled, self.max_seconds)) * random.uniform(1 - self.jitter, 1)
