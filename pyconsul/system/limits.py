"""Tells the operator that a pool or a queue is full.

docs/reference/limits.md lists the limits that an operator can set or plan for. For the others, the message must say
enough.
"""

import logging
from collections import Counter
from time import monotonic

from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle

MESSAGE = "Limit reached"
LOG_INTERVAL_SECONDS = 10.0

log = logging.getLogger("agent")

_times: Counter[str] = Counter()
_throttle = LogThrottle(LOG_INTERVAL_SECONDS)


def limit_reached(name: str, maximum: float, effect: str) -> None:
    """Warns that the limit ``name`` was reached, with its ``effect`` and the number of times so far.

    Each limit is logged at most once per ``LOG_INTERVAL_SECONDS``.
    """
    _times[name] += 1
    if _throttle.allows(name, now=monotonic()):
        log.warning(MESSAGE, extra=pairs(limit=name, max=maximum, effect=effect, times_so_far=_times[name]))
