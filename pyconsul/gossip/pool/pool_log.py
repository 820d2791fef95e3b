"""The log of one gossip pool, which escapes control characters.

The core's lines and the reports of invalid messages are rate-limited, because peers can trigger them. ``write`` has no
limit.
"""

import logging
from collections import Counter

from pyconsul.gossip.context import WriteLog
from pyconsul.system.clock import Clock
from pyconsul.system.log_throttle import LogThrottle

INTERVAL_SECONDS = 10.0
LINES_MAX = 5000
"""How many lines the gossip core may log in ``INTERVAL_SECONDS``, for each logger and level."""


class PoolLog:
    """A pool's log, which writes to the children ``serf.POOL`` and ``memberlist.POOL`` of ``logger``."""

    def __init__(self, clock: Clock, logger: logging.Logger, pool: str) -> None:
        self._clock = clock
        self._loggers = {part: logger.getChild(f"{part}.{pool}") for part in ("serf", "memberlist")}
        self._core_throttle = LogThrottle(INTERVAL_SECONDS, burst=LINES_MAX)
        self._bad_throttle = LogThrottle(INTERVAL_SECONDS)
        self._suppressed: Counter[tuple[LogThrottle, str, int]] = Counter()

    def write(self, part: str, level: int, text: str) -> None:
        self._loggers[part].log(level, "%s", printable(text))

    def core(self, line: WriteLog) -> None:
        """Logs a line from the gossip core, with a rate limit, because peers can trigger nearly all such lines."""
        self._write_limited(self._core_throttle, line.logger, line.level, line.text)

    def bad(self, text: str) -> None:
        """Reports an invalid message from a peer, at most once in ``INTERVAL_SECONDS``."""
        self._write_limited(self._bad_throttle, "memberlist", logging.ERROR, text)

    def _write_limited(self, throttle: LogThrottle, part: str, level: int, text: str) -> None:
        """Logs a line if ``throttle`` allows it, with the number of lines that it has suppressed since the last."""
        kind = throttle, part, level
        if throttle.allows((part, level), now=self._clock.monotonic()):
            count = self._suppressed.pop(kind, 0)
            self.write(part, level, f"{text} ({count} more were not logged)" if count else text)
        else:
            self._suppressed[kind] += 1


def printable(text: str) -> str:
    """Makes text from peers safe to log: without line breaks and terminal control characters."""
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)
