"""Limits the size of the state to the quota, and to what the servers' disks can take a snapshot of.

The leader refuses a write before the log, so servers need not agree on the limit. docs/design/storage.md, "Disk space",
gives the reasons for the rules.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from typing import Any

from pyconsul.errors import ApplyError, PyconsulError
from pyconsul.model.capacity import DiskLimit
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.raft.messages import Server
from pyconsul.raft.quorum import majority
from pyconsul.server.config import ServerConfig
from pyconsul.server.replication.disk_space import DiskSpace, Level
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.rpc_methods import DISK_LIMIT, RESTORE_SIZE, RpcPool
from pyconsul.server.rpc_replies import send_reply
from pyconsul.state.fsm.commands import Command, RestorePiece, encode
from pyconsul.state.fsm.growth import DataKind, growing_kinds, writes_keys_or_sessions
from pyconsul.state.own_data import keeps_own_data
from pyconsul.system.limits import limit_reached
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

SMALL_BYTES = 2 << 20
"""No disk limits a smaller state: deleting it would not help."""
DEDICATED_SHARE = 0.5
"""A disk counts as dedicated if the state and the free space are this share of it."""
MINOR_SHARE = 1 / 32
"""Keys that take less than this share of the limit are not what has reached it."""
HEADROOM_SHARE, HEADROOM_BYTES = 1 / 32, 1 << 20
"""Instances may exceed the disks' limit by this share of it and these bytes. So may tokens: a snapshot still fits."""
LEAST_HEADROOM = 1 / 64
"""If the state is beyond that already, a kind that is larger than the headroom gets this part of it, for those that are
restarting. Each new leader grants it again.
"""
POLL_SECONDS = 1.0

NO_ROOM = "the cluster has no room for more data: "
OVER_QUOTA = NO_ROOM + "its state has reached limits.quota_bytes. Delete keys, instances or tokens, or raise the quota"
ALONE_OVER_QUOTA = NO_ROOM + "its {} alone have reached limits.quota_bytes. Delete some, or raise the quota"
DISK_SHORT = (
    NO_ROOM + "a server needs the rest of its disk for a snapshot. Delete keys, instances or tokens, or free disk space"
)
DISK_EXHAUSTED = NO_ROOM + "a server's disk cannot take another snapshot. Delete keys or sessions, or free disk space"
RESTORE_TOO_LARGE = NO_ROOM + "this restore would fill the leader's disk. Delete keys first, or free disk space"


class Quota:
    """``tick`` follows each tick of Raft. ``format_of(id)``: the format that a server reads."""

    def __init__(
        self, config: ServerConfig, raft: RaftLoop, space: DiskSpace, pool: RpcPool, format_of: Callable[[str], int],
        tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self.quota_bytes = config.limits.quota_bytes
        self._config = config
        self._raft = raft
        self._space = space
        self._pool = pool
        self._format_of = format_of
        self._tasks = tasks
        self._logger = logger
        self._reports: dict[str, DiskLimit | None] = {}
        self._polling: asyncio.Task[None] | None = None
        self._unchecked_to = 0.0  # until ``Log.bytes_added`` reaches this, no write needs a closer look
        self._ceilings: dict[DataKind, float] = {}  # while the state is at the disks' limit
        self._epoch: object = None  # of the store that they are for
        self._admitted = dict.fromkeys(DataKind, 0)  # at the limit: about the bytes that are not applied yet
        self._fitting_restore = ""  # the ID of one that is known to fit

    def register(self, server: RpcServer) -> None:
        server.register(DISK_LIMIT, lambda _, reply: send_reply(reply, self._own_limit()))
        server.register(RESTORE_SIZE, self._on_restore_size)

    def _on_restore_size(self, sizes: tuple[str, int, int], reply: Reply) -> None:
        self.expect_restore(sizes)
        send_reply(reply, None)

    def expect_restore(self, sizes: tuple[str, int, int]) -> None:
        id_, state_bytes, log_bytes = sizes
        if state_bytes < SMALL_BYTES or not self._space.is_below(Level.RESERVE, state_bytes, taken=log_bytes):
            self._fitting_restore = id_

    def tick(self) -> None:
        self._unchecked_to = 0.0
        if not self._raft.is_leader:
            self._reports.clear()
            self._ceilings.clear()
            return
        store, core = self._raft.machine.store, self._raft.core
        if store.restoring is None:
            self._unchecked_to = core.log.bytes_added + self._limit()[0] - store.size - core.uncommitted.size
        self._admitted = {kind: min(size, self._pending_bytes) for kind, size in self._admitted.items()}
        self._update_ceilings()
        if store.size >= SMALL_BYTES and (self._polling is None or self._polling.done()):
            self._polling = self._tasks.start(self._poll())

    def refusal(self) -> str:
        """The error for growth if the state is at its limit; otherwise empty."""
        limit, text = self._limit()
        return text if self._raft.machine.store.size + self._pending_bytes >= limit else ""

    def check(self, command: Command[Any]) -> ApplyError | None:
        """At the leader: the error if the command is refused.

        Anti-entropy, also that of older agents, goes on with its other writes only after this kind of error.
        """
        raft = self._raft
        if raft.core.log.bytes_added + raft.queued_bytes < self._unchecked_to or not (
            text := self._why_refused(command)
        ):
            return None
        limit_reached("state_bytes", self._raft.machine.store.size, text)
        return ApplyError(text)

    @property
    def _pending_bytes(self) -> int:
        return self._raft.queued_bytes + self._raft.core.uncommitted.size

    def _why_refused(self, command: Command[Any]) -> str:
        config, store = self._config, self._raft.machine.store
        if isinstance(command, RestorePiece):
            return "" if self._restore_fits(command.id) else RESTORE_TOO_LARGE
        if not self.refusal():
            return ""
        disks = self._disk_limits()
        with_room = sum(not (each and each.is_exhausted and each.is_dedicated) for each in disks)
        if with_room < self._quorum(len(disks)) and writes_keys_or_sessions(command):
            return DISK_EXHAUSTED
        self._update_ceilings()
        kinds = growing_kinds(command, store, config.names_primary and not keeps_own_data(config, store))
        if refusal := next(filter(None, map(self._refusal_for, kinds)), ""):
            return refusal
        for kind in kinds:
            self._admitted[kind] += len(encode(command))
        return ""

    def _refusal_for(self, kind: DataKind) -> str:
        """At the limit, each kind is judged by its own size, so that a leak of another one does not keep it out."""
        store = self._raft.machine.store
        if kind is DataKind.KEYS:
            limit, text = self._limit()
            return text if kind.size(store) + self._pending_bytes >= int(MINOR_SHARE * limit) else ""
        pending = min(self._admitted[kind], self._pending_bytes)
        if 0 < self.quota_bytes <= kind.size(store) + pending:
            return ALONE_OVER_QUOTA.format(kind.value)
        return DISK_SHORT if kind.disk_size(store) + pending >= self._ceilings.get(kind, math.inf) else ""

    def _update_ceilings(self) -> None:
        """They stay while the state is at the limit: no size tells a leak from a large catalog, only growth does."""
        store, limit = self._raft.machine.store, self._disk_limit()
        if (size := store.size + self._pending_bytes) < limit or not self._raft.leads_and_caught_up:
            self._ceilings.clear()
        elif not self._ceilings or self._epoch is not store.epoch:
            headroom = HEADROOM_SHARE * limit + HEADROOM_BYTES
            room = max(limit + headroom - size, LEAST_HEADROOM * headroom)
            kinds = DataKind.INSTANCES, DataKind.TOKENS
            self._ceilings = {kind: max(kind.disk_size(store) + room, headroom) for kind in kinds}
            self._epoch = store.epoch

    def _restore_fits(self, id_: str) -> bool:
        """A snapshot must compact its log: of the new state, or of the old one if it may yet be aborted."""
        store = self._raft.machine.store
        size = store.restoring.store.size if store.restoring else 0
        if id_ != self._fitting_restore:
            size = max(size, store.size)
        return size < SMALL_BYTES or not self._space.is_below(Level.RESERVE, size, taken=self._pending_bytes)

    def _own_limit(self) -> DiskLimit | None:
        """Each byte of growth takes one from the free space, and adds to the next snapshot."""
        space = self._space
        if (free := space.free_bytes) is None:
            return None
        size = self._raft.machine.store.size
        limit = size + int((free - space.needed_bytes) / (1 + Level.CRITICAL.factor))
        is_dedicated = size + free >= DEDICATED_SHARE * space.total_bytes
        is_exhausted = size >= SMALL_BYTES and space.is_settled and space.is_below(Level.EXHAUSTED, size)
        return DiskLimit(max(SMALL_BYTES, limit), is_dedicated, is_exhausted)

    def _disk_limits(self) -> list[DiskLimit | None]:
        return [self._own_limit(), *(self._reports.get(each.id) for each in self._other_voters())]

    def _disk_limit(self) -> float:
        """The largest state for the disks. Only a majority must have room: one sick server stops nothing."""
        limits = sorted((each.state_bytes if each else math.inf for each in self._disk_limits()), reverse=True)
        return limits[self._quorum(len(limits)) - 1]

    def _limit(self) -> tuple[float, str]:
        """The largest state, and the error beyond it."""
        limit = self._disk_limit()
        return (self.quota_bytes, OVER_QUOTA) if 0 < self.quota_bytes <= limit else (limit, DISK_SHORT)

    def _quorum(self, in_contact: int) -> int:
        """How many disks must have room: those of a majority, or of all servers ``in_contact`` if they are fewer."""
        return min(majority(max(1, len(self._raft.core.voters))), in_contact)

    def _other_voters(self) -> list[Server]:
        """Those that are in contact with this leader."""
        core = self._raft.core
        peers = core.progress() if self._raft.is_leader else {}
        voters = (each for each in core.configuration.servers if each.voter and each.id in peers)
        return [each for each in voters if each.id != core.id and core.is_in_contact(peers[each.id])]

    async def _poll(self) -> None:
        able = [each for each in self._other_voters() if self._format_of(each.id) >= DISK_LIMIT.since]
        await asyncio.gather(asyncio.sleep(POLL_SECONDS), *map(self._ask, able))

    async def _ask(self, server: Server) -> None:
        """A server that does not reply keeps its last limit."""
        try:
            self._reports[server.id] = await self._pool.client(server.address).invoke(DISK_LIMIT, None, POLL_SECONDS)
        except PyconsulError as error:
            self._logger.debug("a server has not reported its disk space", extra=pairs(id=server.id, error=error))
