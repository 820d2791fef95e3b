"""The health of one server, as it reports it: whether it can serve fresh reads, and whether it can store entries."""

from __future__ import annotations

import msgspec

NO_LEADER, BEHIND, OUT_OF_SERVICE = "no-leader", "behind", "out-of-service"
"""The kinds of problems with reads."""

DISK_FULL, DISK_STALLED, STARVED = "disk-full", "disk-stalled", "starved"
"""The kinds of problems with storing entries. A starved server gets almost no processor time."""

SLOWNESS = (BEHIND, DISK_STALLED, STARVED)
"""The kinds of problems with which a server may still do all its work, only late."""

WARNING_KINDS = "refusal", "disk", "memory", "quota", "snapshot", "data-dir"
"""The kinds of capacity warnings. They are no problems: the server stays healthy."""
REFUSAL, DISK, MEMORY, QUOTA, SNAPSHOT, DATA_DIR = WARNING_KINDS


class Problem(msgspec.Struct, array_like=True, frozen=True):
    """``reason``: a clause in lower case, which names no node and no data. ``since_ns``: by the server's wall clock."""

    kind: str
    reason: str
    since_ns: int


class HealthReport(msgspec.Struct, array_like=True, frozen=True):
    """``reads``: why its own state cannot serve fresh reads. ``storage``: why it cannot store entries in time.

    ``staleness_ms``: how long ago its state was last known to be current.
    """

    reads: Problem | None = None
    storage: Problem | None = None
    staleness_ms: int = 0

    @property
    def problem(self) -> Problem | None:
        """The problem that is nearest to the cause; None if the server is healthy."""
        return self.storage or self.reads
