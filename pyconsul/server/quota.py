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
from pyconsul.net.rpc import RpcServer
from pyconsul.raft.messages import Server
from pyconsul.raft.quorum import majority
from pyconsul.server.config import ServerConfig
from pyconsul.server.replication.disk_space import FLOOR, FLOOR_BYTES, MARGIN, DiskSpace
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.rpc_methods import DISK_LIMIT, RpcPool
from pyconsul.server.rpc_replies import send_reply
from pyconsul.state.fsm.commands import Command, RestorePiece
from pyconsul.state.fsm.growth import grows, writes_keys_or_sessions
from pyconsul.state.own_data import keeps_own_data
from pyconsul.system.limits import limit_reached
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

SMALL_BYTES = 2 << 20
"""No disk limits a smaller state: deleting it would not help."""
DEDICATED_SHARE = 0.5
"""A disk counts as dedicated if the state and the free space are this share of it."""
POLL_SECONDS = 1.0

NO_ROOM = "the cluster has no room for more data: "
OVER_QUOTA = NO_ROOM + "its state has reached limits.quota_bytes. Delete keys, instances or tokens, or raise the quota"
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

    def register(self, server: RpcServer) -> None:
        server.register(DISK_LIMIT, lambda _, reply: send_reply(reply, self._own_limit()))

    def tick(self) -> None:
        self._unchecked_to = 0.0
        if not self._raft.is_leader:
            self._reports.clear()
            return
        store, core = self._raft.machine.store, self._raft.core
        if store.restoring is None:
            self._unchecked_to = core.log.bytes_added + self._limit()[0] - store.size - core.uncommitted.size
        if store.size >= SMALL_BYTES and (self._polling is None or self._polling.done()):
            self._polling = self._tasks.start(self._poll())

    def refusal(self) -> str:
        """The error for a write that would add data; empty if it would pass."""
        limit, text = self._limit()
        return text if self._raft.machine.store.size + self._raft.core.uncommitted.size >= limit else ""

    def check(self, command: Command[Any]) -> ApplyError | None:
        """At the leader: the error if the command is refused.

        Anti-entropy, also that of older agents, goes on with its other writes only after this kind of error.
        """
        if self._raft.core.log.bytes_added < self._unchecked_to or not (text := self._why_refused(command)):
            return None
        limit_reached("state_bytes", self._raft.machine.store.size, text)
        return ApplyError(text)

    def _why_refused(self, command: Command[Any]) -> str:
        config, space, store = self._config, self._space, self._raft.machine.store
        if isinstance(command, RestorePiece):  # whether it ends or is aborted, a snapshot must compact its log
            size = max(store.size, store.restoring.store.size if store.restoring else 0)
            needed = FLOOR * size + FLOOR_BYTES + self._raft.core.uncommitted.size
            return RESTORE_TOO_LARGE if size >= SMALL_BYTES and space.lacks(needed) else ""
        if not (refusal := self.refusal()):
            return ""
        disks = self._disk_limits()
        if sum(not (each and each.is_exhausted and each.is_dedicated) for each in disks) < self._quorum(len(disks)):
            refusal = DISK_EXHAUSTED
            if writes_keys_or_sessions(command):
                return refusal
        return refusal if grows(command, store, config.names_primary and not keeps_own_data(config, store)) else ""

    def _own_limit(self) -> DiskLimit | None:
        """Each byte of growth takes one from the free space, and adds to the next snapshot."""
        space = self._space
        if (free := space.free_bytes) is None:
            return None
        size = self._raft.machine.store.size
        limit = size + int((free - space.needed_bytes) / (1 + MARGIN))
        is_dedicated = size + free >= DEDICATED_SHARE * space.total_bytes
        return DiskLimit(max(SMALL_BYTES, limit), is_dedicated, size >= SMALL_BYTES and space.is_exhausted)

    def _disk_limits(self) -> list[DiskLimit | None]:
        return [self._own_limit(), *(self._reports.get(each.id) for each in self._other_voters())]

    def _limit(self) -> tuple[float, str]:
        """The largest state, and the error beyond it. Only a majority must have room: one sick server stops nothing."""
        limits = sorted((each.state_bytes if each else math.inf for each in self._disk_limits()), reverse=True)
        limit = limits[self._quorum(len(limits)) - 1]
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
