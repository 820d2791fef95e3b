"""Keeps track of the room that a server's disk has for its next snapshot (docs/design/storage.md, "Disk space")."""

from __future__ import annotations

import math

from pyconsul.raft.log import data_bytes
from pyconsul.server.replication import snapshot_policy as policy
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.storage.files import Space
from pyconsul.storage.raft_storage import RaftStorage

MARGIN, MARGIN_BYTES = 1.25, 6 << 20
"""The free space that is needed: a multiple of the next snapshot, and bytes for the segments that it cannot free."""

SPARE_BYTES = 32 << 20
"""Space is short with less than this and twice the needed bytes."""

FLOOR, FLOOR_BYTES = 1.1, 2 << 20
"""The log waits for a snapshot rather than leave less than this multiple of it, and these bytes."""

LAST_SHARE = 0.75
"""The share of the state's size that is kept free for deletes, and for the snapshot after them."""

MEASURE_SECONDS, MEASURE_BYTES = 2.0, 1 << 20
"""The disk is measured after this time, or this much log. In between, the log's growth is subtracted."""


class DiskSpace:
    """``snapshot_bytes``: the estimated size of the next snapshot. ``total_bytes``: the size of the disk."""

    def __init__(self, storage: RaftStorage, raft: RaftLoop) -> None:
        self.snapshot_bytes = self.total_bytes = 0
        self._storage = storage
        self._raft = raft
        self._free_and_written: int | None = None  # the sum does not change when the log grows
        self._peak_bytes = 0  # the largest ``snapshot_bytes`` since the last snapshot
        self._stored_offset = 0  # with ``written_bytes``, the size of that snapshot and of the log after it
        self._is_freeing = self._is_measuring = False
        self._measured_at, self._written_then = 0.0, 0
        self._estimated = 0, 0, 0.0  # what tells whether the estimate may have changed
        self._measured(storage.written_bytes, storage.recovered.space)
        self.count_anew()

    @property
    def free_bytes(self) -> int | None:
        """None if the file system does not tell. What an unfinished snapshot has taken counts as free."""
        return None if self._free_and_written is None else max(0, self._free_and_written - self._storage.written_bytes)

    @property
    def needed_bytes(self) -> int:
        return int(MARGIN * self.snapshot_bytes) + MARGIN_BYTES

    def lacks(self, size: float) -> bool:
        """Whether less than this is known to be free."""
        free = self.free_bytes
        return free is not None and free < size

    @property
    def is_short(self) -> bool:
        return self.lacks(2 * self.needed_bytes + SPARE_BYTES)

    @property
    def is_critical(self) -> bool:
        return self.lacks(self.needed_bytes)

    @property
    def is_critical_beside_newest(self) -> bool:
        """As ``is_critical``. A snapshot that was finished since the last tick still counts as free in that."""
        return self.lacks(self.needed_bytes + (self._peak_bytes if self._is_freeing else 0))

    @property
    def is_exhausted(self) -> bool:
        """Whether the rest must be kept for deletes, and is not just taken for a moment by two snapshots."""
        is_passing = self._is_freeing or self._raft.core.incoming is not None
        return not is_passing and self.lacks(LAST_SHARE * self._raft.machine.store.size)

    @property
    def snapshot_fits(self) -> bool:
        return not self.lacks(self.snapshot_bytes)

    @property
    def snapshot_frees_much(self) -> bool:
        stored, spare = self._stored_offset + self._storage.written_bytes, (self.free_bytes or 0) - self.needed_bytes
        is_worth_it = self.is_short and policy.is_due_by_space(stored, self.snapshot_bytes, spare)
        return is_worth_it or policy.has_shrunk(self._peak_bytes, self.snapshot_bytes)

    def count_anew(self) -> bool:
        """Call it for each snapshot of the current state. Returns whether that has shrunk much since the last."""
        log, size, peak = self._raft.core.log, self._raft.machine.store.snapshot_size(), self._peak_bytes
        later = data_bytes(log.entries[log.applied - log.offset : max(log.stable, log.applied) - log.offset])
        self.snapshot_bytes = self._peak_bytes = size
        self._stored_offset = size + later - self._storage.written_bytes
        self._raft.writer.pause_at = self._log_limit(False)  # a follower may get a long backlog before the next tick
        return policy.has_shrunk(peak, size)

    def estimate(self) -> None:
        store = self._raft.machine.store
        if self._estimated != (version := (store.applied_index, store.kv.size, self._measured_at)):
            self._estimated, self.snapshot_bytes = version, store.snapshot_size()
            self._peak_bytes = max(self._peak_bytes, self.snapshot_bytes)

    def tick(self, now: float, is_freeing: bool, is_reclaiming: bool) -> None:
        """``is_freeing``: a snapshot is being written, or with ``is_reclaiming``, what it replaces is deleted."""
        if self._is_freeing and not is_freeing:
            self._measured_at = -math.inf
        self._is_freeing, written = is_freeing, self._storage.written_bytes
        is_due = now - self._measured_at >= MEASURE_SECONDS or written - self._written_then >= MEASURE_BYTES
        if is_due and not self._is_measuring:
            self._measured_at, self._written_then = now, written
            if self._free_and_written is not None:
                self._is_measuring = True
                self._raft.writer.free(self.measure)
        self._raft.writer.pause_at = self._log_limit(is_freeing and (is_reclaiming or self.snapshot_fits))

    def _log_limit(self, waiting_helps: bool) -> int | None:
        """If waiting would free nothing, the log goes on, but only by so much per tick that a snapshot can begin."""
        if self._free_and_written is None or not (waiting_helps or self.is_short):
            return None
        size = self._peak_bytes if waiting_helps else self.snapshot_bytes  # a delete does not shrink a running snapshot
        floor = self._free_and_written - int(FLOOR * size) - FLOOR_BYTES
        if waiting_helps:
            return floor
        return max(floor, self._storage.written_bytes + policy.least_garbage(self.snapshot_bytes))

    def measure(self) -> None:
        """Runs in the disk writer's thread."""
        self._storage.use_small_segments(self.is_short)
        self._raft.writer.report(self._measured, self._storage.written_bytes, self._storage.space())

    def _measured(self, written: int, space: Space | None) -> None:
        self._is_measuring = False
        if space is not None:
            before = self._free_and_written if self._is_freeing else None
            self._free_and_written, self.total_bytes = max(space.free + written, before or 0), space.total
