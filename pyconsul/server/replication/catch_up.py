"""Decides how far a server that has just started must apply the log before it serves its state. No IO.

Without this wait, stale reads would see the empty state of a new server, or the old states that a restarted server
passes through while it replays its log.
"""

import math

from pyconsul.raft.core import Raft
from pyconsul.raft.messages import (
    AppendRequest,
    SnapshotChunk,
)

FIRST_STATE_INDEX = 2
"""The index of the first entry that only a leader can write. A server that bootstraps writes entry 1 by itself."""

LOG_END_WAIT_SECONDS = 5.0
"""How long a restarted leader waits for the rest of its log to commit, before it serves the committed part.

The rest cannot commit while, for example, the other servers' disks are full.
"""


class CatchUp:
    """The index that a server must have applied since its start before it serves its state.

    A new server must apply what was committed when it first heard a leader. A restarted server must apply the log that
    it started with, or the committed part of that log. Each method handles one event that can lower the target.
    """

    def __init__(self, core: Raft) -> None:
        self.target = math.inf
        """The index to reach. It is infinite until this server hears a leader or becomes one, and never increases."""
        self.own_log_end = 0 if core.is_incomplete or core.last_index < FIRST_STATE_INDEX else core.last_index
        """The last index of the log at the start; 0 for a server that is new or has lost its disk. It never changes."""
        self._core = core
        self._stalled_seconds = 0.0

    def heard_leader(self, message: AppendRequest | SnapshotChunk) -> None:
        """Lowers the target after the core has handled a message from the leader."""
        self._lower(self._target_from(message))

    def became_leader(self) -> None:
        """Lowers the index to reach to this new leader's no-op entry, or to the end of the log that it started with."""
        self._lower(min(self.own_log_end or math.inf, self._core.noop_index))

    def stalled_as_leader(self, seconds: float) -> None:
        """Counts time in which this leader committed nothing, and eventually lowers the target to the commit index."""
        if self._core.commit_index < self.own_log_end:
            self._stalled_seconds += seconds
            if self._stalled_seconds >= LOG_END_WAIT_SECONDS:
                self._lower(max(self._core.commit_index, FIRST_STATE_INDEX))

    def _lower(self, index: float) -> None:
        self.target = min(self.target, index)

    def _target_from(self, message: AppendRequest | SnapshotChunk) -> float:
        """Returns the target that a message from the leader implies, or infinity if it implies none."""
        core, own_end = self._core, self.own_log_end
        if isinstance(message, SnapshotChunk):  # No leader will confirm the uncommitted rest of this server's log.
            return max(core.commit_index, FIRST_STATE_INDEX) if own_end else math.inf
        if not own_end:
            return max(message.commit, FIRST_STATE_INDEX) if self.target == math.inf else math.inf
        # A new leader's commit index may be outdated until it points at an entry of the leader's own term: after a
        # restart, it is only the value that the leader last stored.
        return message.commit if core.log.term(message.commit) == message.term and message.commit < own_end else own_end
