"""Limits the size of the state to the quota, and to what the servers' disks can take a snapshot of.

The leader refuses a write before it enters the log, so servers need not agree on the limit. docs/design/storage.md,
"Disk space", gives the reasons for the rules.
"""

import math
from typing import Any

from pyconsul.errors import ApplyError
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.server.capacity.disk_limits import DiskLimits
from pyconsul.server.config import ServerConfig
from pyconsul.server.peer_rpc.rpc_methods import RESTORE_SIZE
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.commands import Command, RestorePiece, encode
from pyconsul.state.fsm.growth import DataKind, growing_kinds, writes_keys_or_sessions
from pyconsul.state.own_data import keeps_own_data
from pyconsul.system.limits import limit_reached

MINOR_SHARE = 1 / 32
"""Keys may grow even at the limit while they take less than this share of it: other data has filled the state."""
HEADROOM_SHARE, HEADROOM_BYTES = 1 / 32, 1 << 20
"""Instances and tokens may each exceed the disks' limit by this share of it plus these bytes. A snapshot still fits."""
LEAST_HEADROOM = 1 / 64
"""The share of the headroom by which instances or tokens may grow even if the state has used up the headroom.

This leaves room for services that are restarting. Each new leader grants it again.
"""

NO_ROOM = "the cluster has no room for more data: "
OVER_QUOTA = NO_ROOM + "its state has reached limits.quota_bytes. Delete keys, instances or tokens, or raise the quota"
ALONE_OVER_QUOTA = NO_ROOM + "its {} alone have reached limits.quota_bytes. Delete some, or raise the quota"
DISK_SHORT = (
    NO_ROOM + "a server needs the rest of its disk for a snapshot. Delete keys, instances or tokens, or free disk space"
)
DISK_EXHAUSTED = NO_ROOM + "a server's disk cannot take another snapshot. Delete keys or sessions, or free disk space"
RESTORE_TOO_LARGE = NO_ROOM + "this restore would fill the leader's disk. Delete keys first, or free disk space"


def lower_limit(quota_bytes: int, disk_limit: float) -> tuple[float, str]:
    """Returns the lower of the quota (0: none) and the disks' limit, with the error text for a state beyond it."""
    return (quota_bytes, OVER_QUOTA) if 0 < quota_bytes <= disk_limit else (disk_limit, DISK_SHORT)


def growth_refusal(
    kind: DataKind, size: int, disk_size: int, quota_bytes: int, disk_limit: float, ceiling: float
) -> str:
    """Returns the error text if one kind of data may not grow in a state that is at its limit, otherwise "".

    Each kind is judged by its own size, so that a leak of keys does not keep new instances out. ``size`` and
    ``disk_size`` are the kind's bytes in the state and in a snapshot, including pending writes. ``ceiling`` limits the
    ``disk_size`` of instances or tokens.
    """
    if kind is DataKind.KEYS:
        limit, text = lower_limit(quota_bytes, disk_limit)
        return text if size >= int(MINOR_SHARE * limit) else ""
    if 0 < quota_bytes <= size:
        return ALONE_OVER_QUOTA.format(kind.value)
    return DISK_SHORT if disk_size >= ceiling else ""


class Quota:
    """The leader's check of each write against the limit on the size of the state.

    - Below the limit, every write passes.
    - At the limit, a write that adds keys, instances or tokens is judged by ``growth_refusal``.
    - If the disks are also exhausted, overwrites, locks and new sessions are refused as well.

    The pieces of a restore are judged by the leader's own disk instead.
    """

    def __init__(self, config: ServerConfig, raft: RaftLoop, disks: DiskLimits) -> None:
        self.quota_bytes = 0
        self._config = config
        self._raft = raft
        self._disks = disks
        # Writes pass unchecked until ``Log.bytes_added`` plus the queued bytes reach this value. It is 0 during a
        # restore, and from each ``tick`` until the leader's next write.
        self._unchecked_to = 0.0
        self._is_outdated = True
        # The largest disk sizes of instances and of tokens. Both are set when the leader finds the state at the disks'
        # limit, and cleared when the state is below it. They are valid only for the store with the epoch ``_epoch``.
        self._ceilings: dict[DataKind, float] = {}
        self._epoch: object = None
        # The estimated bytes that were admitted at the limit and are not applied yet. Nothing is subtracted when a
        # write is applied; instead, the estimate is capped at ``_pending_bytes``.
        self._admitted = dict.fromkeys(DataKind, 0)
        self._fitting_restore = ""  # The ID of the last restore whose announced size fitted the disk.

    def register(self, server: RpcServer) -> None:
        self._disks.register(server)
        server.register(RESTORE_SIZE, self._on_restore_size)

    def _on_restore_size(self, sizes: tuple[str, int, int], reply: Reply) -> None:
        self.expect_restore(sizes)
        send_reply(reply, None)

    def expect_restore(self, sizes: tuple[str, int, int]) -> None:
        """Notes that a restore which is about to begin fits on this server's disk, if it does."""
        id_, state_bytes, log_bytes = sizes
        if self._disks.fits_own_disk(state_bytes, log_bytes):
            self._fitting_restore = id_

    def tick(self) -> None:
        """Makes the next write recompute how much the state may grow. Call it in the upkeep of ``RaftLoop``."""
        self._unchecked_to, self._is_outdated = 0.0, True
        if not self._raft.is_leader:
            self._ceilings.clear()
        self._disks.tick()

    def _recompute(self) -> None:
        self._is_outdated = False
        store, core, disk_limit = self._raft.machine.store, self._raft.core, self._disks.state_bytes_max()
        if store.restoring is None:
            limit, _ = lower_limit(self.quota_bytes, disk_limit)
            self._unchecked_to = core.log.bytes_added + limit - store.size - core.uncommitted.size
        self._admitted = {kind: min(size, self._pending_bytes) for kind, size in self._admitted.items()}
        self._update_ceilings(disk_limit)

    def refusal(self) -> str:
        """Returns the error text for growth if the state is at its limit, otherwise an empty string."""
        limit, text = lower_limit(self.quota_bytes, self._disks.state_bytes_max())
        return text if self._raft.machine.store.size + self._pending_bytes >= limit else ""

    def check(self, command: Command[Any]) -> ApplyError | None:
        """Returns an error if the leader must refuse the command for lack of room, otherwise None.

        The error is an ApplyError because only then does anti-entropy go on with other writes.
        """
        raft = self._raft
        if self._is_outdated and raft.is_leader:
            self._recompute()
        if raft.core.log.bytes_added + raft.queued_bytes < self._unchecked_to:
            return None
        if isinstance(command, RestorePiece):
            text = "" if self._restore_fits(command.id) else RESTORE_TOO_LARGE
        else:
            text = self._admit_at_limit(command) if self.refusal() else ""
        if not text:
            return None
        limit_reached("state_bytes", raft.machine.store.size, text)
        return ApplyError(text)

    @property
    def _pending_bytes(self) -> int:
        return self._raft.queued_bytes + self._raft.core.uncommitted.size

    def _admit_at_limit(self, command: Command[Any]) -> str:
        """Counts the command's growth as admitted and returns "", or returns the error text that refuses it."""
        if self._disks.are_exhausted() and writes_keys_or_sessions(command):
            return DISK_EXHAUSTED
        config, store, disk_limit = self._config, self._raft.machine.store, self._disks.state_bytes_max()
        self._update_ceilings(disk_limit)
        kinds = growing_kinds(command, store, config.names_primary and not keeps_own_data(config, store))
        for kind in kinds:
            pending = self._pending_bytes if kind is DataKind.KEYS else min(self._admitted[kind], self._pending_bytes)
            size, disk_size = kind.size(store) + pending, kind.disk_size(store) + pending
            ceiling = self._ceilings.get(kind, math.inf)
            if text := growth_refusal(kind, size, disk_size, self.quota_bytes, disk_limit, ceiling):
                return text
        for kind in kinds:
            self._admitted[kind] += len(encode(command))
        return ""

    def _update_ceilings(self, disk_limit: float) -> None:
        """Sets the ceilings of instances and tokens when the state reaches the disks' limit, and clears them below it.

        The ceilings stay fixed in between, because only growth, not size, tells a leak from a large catalog.
        """
        store = self._raft.machine.store
        if (size := store.size + self._pending_bytes) < disk_limit or not self._raft.leads_and_caught_up:
            self._ceilings.clear()
        elif not self._ceilings or self._epoch is not store.epoch:
            headroom = HEADROOM_SHARE * disk_limit + HEADROOM_BYTES
            room = max(disk_limit + headroom - size, LEAST_HEADROOM * headroom)
            kinds = DataKind.INSTANCES, DataKind.TOKENS
            self._ceilings = {kind: max(kind.disk_size(store) + room, headroom) for kind in kinds}
            self._epoch = store.epoch

    def _restore_fits(self, id_: str) -> bool:
        """Returns whether the leader's disk still has room for the snapshot that will compact this restore's log.

        That snapshot holds the new state, or the old state if the restore is aborted. The old state is disregarded if
        the whole restore is known to fit.
        """
        store = self._raft.machine.store
        size = store.restoring.store.size if store.restoring else 0
        if id_ != self._fitting_restore:
            size = max(size, store.size)
        return self._disks.fits_own_disk(size, self._pending_bytes)
