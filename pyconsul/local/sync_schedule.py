"""Decides when anti-entropy syncs next: at the regular interval, after a failure, or after an event in the cluster.

The delays are random, and most grow with the cluster, so that the agents do not all reach the servers at once. This
module does no IO. See "Retries" in docs/design/agent-services.md.
"""

import math
from collections.abc import Callable

from pyconsul.system.clock import Clock, Random
from pyconsul.system.retry import RetryPolicy

SYNC_INTERVAL_SECONDS = 60.0
SCALE_THRESHOLD = 128
"""The number of agents above which the sync interval, the stagger and the retry delays in an outage are scaled up."""

STAGGER_SECONDS = 3.0
RETRY, EARLY_RETRY = RetryPolicy(30.0, jitter=0.5), RetryPolicy(STAGGER_SECONDS, jitter=0.5)
OUTAGE_RETRY = RetryPolicy(0.5, STAGGER_SECONDS, jitter=0.5)
"""The backoff while the catalog may be wrong because a server or the leader was lost. Busy servers get ``RETRY``."""
DOUBT_SECONDS = 60.0
"""How long full syncs stay frequent after a write got no reply. That write may still be applied, after newer ones."""
PAUSE_SECONDS_PER_WRITE, PAUSE_FROM_WRITES = 0.0002, 50
"""How long partial syncs pause for each write of a failed sync plan, and the smallest plan that causes a pause.
Without the pause, each change during an outage would plan the writes of all earlier changes again.
"""
NODE_SECONDS = 60.0
"""How long after the agent's start the leader may take to register its node. If the node is still missing from the
catalog after that time, the agent assumes that its ACL token cannot see the node.
"""


class SyncSchedule:
    """The time of the agent's next sync with the catalog, and the recent failures that determine it.

    Four conditions change the regular schedule, and they can overlap:

    - Starting: the leader may not have registered the node yet, so a sync is retried early after a name conflict.
    - Outage: a server or the leader was lost, so syncs are retried quickly while the catalog may be wrong.
    - Doubt: a write without a reply may still be applied, so full syncs are frequent.
    - Paused: a sync with many writes has failed, so partial syncs are postponed.

    All times are monotonic seconds.
    """

    def __init__(self, clock: Clock, random: Random, cluster_size: Callable[[], int]) -> None:
        self.due_at = 0.0
        """When the next full sync is due. Once syncing has begun, only a due full sync moves it to a later time."""
        self._cluster_size = cluster_size
        self._clock = clock
        self._random = random
        self._starting_until = clock.monotonic() + NODE_SECONDS
        self._outages = 0
        """How many syncs have failed for lack of a server or leader since any other failure or a complete full sync."""
        self._doubt_until = self._paused_until = -math.inf
        self._is_postponed = False
        """Whether the latest partial sync fell into a pause. If so, its changes are due at ``_paused_until``."""

    @property
    def is_starting(self) -> bool:
        """Whether the agent has started so recently that the leader may not have registered its node yet."""
        return self._clock.monotonic() < self._starting_until

    def next_deadline(self, has_changes: bool) -> float:
        """Returns when the next sync is due: a full sync, or a postponed partial sync that has changes to write."""
        return min(self.due_at, self._paused_until) if self._is_postponed and has_changes else self.due_at

    def sync_soon(self) -> None:
        """Makes a full sync due after a short random delay, unless one is due earlier."""
        self.sync_within(self._random.uniform(0, STAGGER_SECONDS * self._scale_factor()))

    def sync_within(self, delay_seconds: float) -> None:
        """Makes a full sync due after this delay, unless one is due earlier."""
        self.due_at = min(self.due_at, self._clock.monotonic() + delay_seconds)

    def begin_full_sync(self, now: float) -> bool:
        """Returns whether a full sync is due, and if so, schedules the following one.

        The following one is scheduled in advance, so that a change that fails during this sync can move it earlier.
        """
        if now < self.due_at:
            return False
        self.due_at = now + self._scale_factor() * SYNC_INTERVAL_SECONDS * (1 + self._random.random())
        return True

    def retry_full_sync(self, delay_seconds: float) -> None:
        """Schedules the retry of a failed full sync, replacing any time that was set while it ran."""
        self.due_at = self._clock.monotonic() + delay_seconds

    def repeat_if_in_doubt(self, began_at: float) -> None:
        """Schedules another full sync soon if an unanswered write may be applied after the sync that has just ended."""
        if began_at < self._doubt_until:
            self.due_at = min(self.due_at, began_at + self._scale_factor() * EARLY_RETRY.delay(random=self._random))

    def begin_partial_sync(self) -> bool:
        """Returns whether a partial sync may run now. Otherwise it is postponed to the end of the current pause."""
        self._is_postponed = self._clock.monotonic() < self._paused_until
        return not self._is_postponed

    def plan_failed(self, writes: int) -> None:
        """Pauses partial syncs if the failed sync had planned so many writes that planning them again is costly."""
        if writes >= PAUSE_FROM_WRITES:
            self._paused_until = self._clock.monotonic() + writes * PAUSE_SECONDS_PER_WRITE

    def end_pause(self) -> None:
        self._paused_until = -math.inf

    def write_unanswered(self) -> None:
        self._doubt_until = self._clock.monotonic() + DOUBT_SECONDS

    def sync_failed(self, is_outage: bool) -> None:
        self._outages = self._outages + 1 if is_outage else 0

    def end_outage(self) -> None:
        self._outages = 0

    def retry_seconds(self, *, may_differ: bool, has_conflict: bool) -> float:
        """Returns the delay before a failed sync is retried.

        ``may_differ`` says whether the catalog may differ from the agent's state, and ``has_conflict`` whether another
        agent owns the node name.
        """
        if self._outages and not has_conflict and (may_differ or self._clock.monotonic() < self._doubt_until):
            return self._scale_factor() * OUTAGE_RETRY.delay(self._outages, self._random)
        # If the agent has just started with a new ID or address, the leader is about to register its node again.
        return (EARLY_RETRY if has_conflict and self.is_starting else RETRY).delay(random=self._random)

    def _scale_factor(self) -> int:
        return math.ceil(math.log2(max(1, self._cluster_size() / SCALE_THRESHOLD))) + 1
