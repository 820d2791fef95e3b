"""The log of one gossip pool, which escapes control characters.

The core's lines and the reports of invalid messages are rate-limited, because peers can trigger them. ``write`` has no
limit.
"""

import logging
from functools import partial

from pyconsul.gossip.context import WriteLog
from pyconsul.gossip.pool.rate_limited_log import RateLimitedLog, printable
from pyconsul.system.clock import Clock

LINES_MAX = 5000
"""How many lines the gossip core may log in ten seconds, for each logger and level."""


class PoolLog:
    """A pool's log, which writes to the children ``serf.POOL`` and ``memberlist.POOL`` of ``logger``."""

    def __init__(self, clock: Clock, logger: logging.Logger, pool: str) -> None:
        self._clock = clock
        self._loggers = {part: logger.getChild(f"{part}.{pool}") for part in ("serf", "memberlist")}
        self._lines: dict[tuple[str, int], RateLimitedLog] = {}
        self.bad = RateLimitedLog(clock, partial(self.write, "memberlist", logging.ERROR))
        """The rate-limited log for invalid messages from peers."""

    def write(self, part: str, level: int, text: str) -> None:
        self._loggers[part].log(level, "%s", printable(text))

    def core(self, line: WriteLog) -> None:
        """Logs a line from the gossip core, with a rate limit, because peers can trigger nearly all such lines."""
        kind = (line.logger, line.level)
        if kind not in self._lines:
            self._lines[kind] = RateLimitedLog(self._clock, partial(self.write, *kind), burst=LINES_MAX)
        self._lines[kind](line.text)
