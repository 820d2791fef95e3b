"""Warns the operator when a cluster elects no leader because this server has lost its disk and cannot vote yet."""

import logging

from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

AFTER_TICKS = 100
"""How long to wait before the first warning. An ordinary election is over within this time."""
REPEAT_SECONDS = 60.0
MESSAGE = (
    "This server cannot vote: it started without a log, so it does not know what it had confirmed. It can when a "
    "leader has sent it everything. If no leader is found without its vote, most servers have lost their data: start "
    "those that still have it with a peers.json that lists only them"
)


class WithheldVotes:
    def __init__(self, raft: RaftLoop, clock: Clock, logger: logging.Logger) -> None:
        self._raft = raft
        self._clock = clock
        self._logger = logger
        self._warn_at: float | None = None

    def check(self) -> None:
        """Logs a warning once a minute while there is no leader and this server withholds its vote.

        Call it periodically.
        """
        core = self._raft.core
        if core.leader_id or not core.withheld_from or not core.is_incomplete:
            core.withheld_from = ""
            self._warn_at = None
            return
        now = self._clock.monotonic()
        if self._warn_at is None:
            self._warn_at = now + AFTER_TICKS * self._raft.tick_seconds
        elif now >= self._warn_at:
            self._warn_at = now + REPEAT_SECONDS
            self._logger.warning(MESSAGE, extra=pairs(asked_by=core.withheld_from))
