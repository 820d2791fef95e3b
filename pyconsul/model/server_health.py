"""The health of one server, as it reports it: whether it can serve fresh reads, and whether it can store entries."""

import msgspec

NO_LEADER, BEHIND, OUT_OF_SERVICE = "no-leader", "behind", "out-of-service"
"""The kinds of problems that keep a server from serving fresh reads."""

DISK_FULL, DISK_STALLED, STARVED = "disk-full", "disk-stalled", "starved"
"""The kinds of problems that keep a server from storing log entries. A starved server gets almost no CPU time."""

SLOWNESS = (BEHIND, DISK_STALLED, STARVED)
"""The kinds of problems with which a server may still do all its work, only late."""

WARNING_KINDS = "refusal", "disk", "memory", "quota", "snapshot", "data-dir"
"""The kinds of capacity warnings. Unlike a problem, a warning leaves the server healthy."""
REFUSAL, DISK, MEMORY, QUOTA, SNAPSHOT, DATA_DIR = WARNING_KINDS

LEFT_OUT_COPIES = "left-out-copies"
"""The key under which a server's capacity warnings name its copies from before a recovery. It is no warning."""


class Problem(msgspec.Struct, array_like=True, frozen=True):
    """A problem that makes a server unhealthy.

    ``reason`` is a clause in lower case that reveals no node names and no stored data. ``since_ns`` is when the problem
    began, by the server's wall clock.
    """

    kind: str
    reason: str
    since_ns: int


class HealthReport(msgspec.Struct, array_like=True, frozen=True):
    """A server's report on its own health.

    ``reads`` says why it cannot serve fresh reads from its own state, and ``storage`` why it cannot store log entries
    in time. ``staleness_ms`` is how long ago its state was last known to be current.
    """

    reads: Problem | None = None
    storage: Problem | None = None
    staleness_ms: int = 0

    @property
    def problem(self) -> Problem | None:
        """The problem closest to the root cause (storage before reads), or None if the server is healthy."""
        return self.storage or self.reads
