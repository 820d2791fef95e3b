"""Warns before a server runs out of disk, memory or quota. A warning does not make the server unhealthy."""

import math
from collections.abc import Callable
from contextlib import suppress

from pyconsul.codec.numbers import format_mib
from pyconsul.model.capacity import Capacity
from pyconsul.model.server_health import DATA_DIR, DISK, LEFT_OUT_COPIES, MEMORY, QUOTA, REFUSAL, SNAPSHOT
from pyconsul.server.capacity.disk_limits import SMALL_BYTES
from pyconsul.server.capacity.quota import Quota
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.replication.snapshotter import Snapshotter
from pyconsul.storage.left_out import describe_copies
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.system.memory import memory_bytes, memory_limit

NEAR_SHARE = 0.8
"""The share of a limit from which on a warning is given."""
DISK_FACTOR = 2
"""The disk warning is given below this multiple of the free space at which growth is refused."""
LIMIT_SECONDS = 10.0
"""How often the memory limit is read, since it can be changed while the server runs."""


def measure_capacity(raft: RaftLoop, storage: RaftStorage, snapshots: Snapshotter, quota: Quota) -> Capacity:
    """Returns the state's size and the room for it. Only the leader's ``refusal`` considers other servers' disks."""
    space = snapshots.space
    sizes = raft.machine.store.size, max(0, quota.quota_bytes), space.free_bytes, space.needed_bytes
    return Capacity(*sizes, quota.refusal(), snapshots.error, space.error, describe_copies(storage.left_out.sizes))


def warnings_of(capacity: Capacity, is_leader: bool, resident_bytes: int, limit_bytes: int) -> dict[str, str]:
    """Returns the warnings that apply to a server: a clause for each kind of warning.

    ``resident_bytes`` and ``limit_bytes`` are the server's memory use and memory limit. Only the leader warns of the
    quota and of refused writes, because only the leader's limits are in force.
    """
    found = {}
    state, quota, free, needed = capacity.state_bytes, capacity.quota_bytes, capacity.free_bytes, capacity.needed_bytes
    if is_leader and capacity.refusal:
        found[REFUSAL] = capacity.refusal
    if free is not None and free < DISK_FACTOR * needed and state >= NEAR_SHARE * SMALL_BYTES:
        found[DISK] = f"its disk has {format_mib(free)} free, and must keep {format_mib(needed)} for the next snapshot"
        if capacity.left_out_copies:
            found[DISK] += f"; {capacity.left_out_copies}"
    if 0 < NEAR_SHARE * limit_bytes <= resident_bytes:
        found[MEMORY] = f"it uses {format_mib(resident_bytes)} of its {format_mib(limit_bytes)} of memory"
    if is_leader and 0 < NEAR_SHARE * quota <= state:
        found[QUOTA] = f"the state takes {format_mib(state)} of the {format_mib(quota)} that limits.quota_bytes allows"
    if capacity.snapshot_error:
        found[SNAPSHOT] = f"its last Raft snapshot has failed: {capacity.snapshot_error}"
    if capacity.measurement_error:
        found[DATA_DIR] = f"it cannot measure its disk, so its data directory may be gone: {capacity.measurement_error}"
    if capacity.left_out_copies:
        found[LEFT_OUT_COPIES] = capacity.left_out_copies
    return found


class CapacityWarnings:
    """The source of this server's current capacity warnings, which measures the memory that they depend on.

    ``limit_bytes`` is the memory limit, or 0 while that is unknown. ``now()`` returns monotonic seconds.
    """

    def __init__(
        self, capacity: Callable[[], Capacity], is_leader: Callable[[], bool], now: Callable[[], float]
    ) -> None:
        self.limit_bytes = 0
        self.capacity = capacity
        self._is_leader = is_leader
        self._now = now
        self._resident_bytes = 0
        self._limit_read_at = -math.inf

    def current(self) -> dict[str, str]:
        with suppress(OSError):  # Without /proc, or without a free file descriptor, the last readings stay.
            _, self._resident_bytes = memory_bytes()
            if (now := self._now()) - self._limit_read_at >= LIMIT_SECONDS:
                self.limit_bytes, self._limit_read_at = memory_limit(), now
        return warnings_of(self.capacity(), self._is_leader(), self._resident_bytes, self.limit_bytes)
