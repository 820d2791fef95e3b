"""Finds the largest state that the voters' disks can take a snapshot of. The leader enforces this limit (quota.py).

docs/design/storage.md, "Whose disk counts", gives the reasons for the rules.
"""

import asyncio
import logging
import math

from pyconsul.errors import PyconsulError
from pyconsul.model.capacity import DiskLimit
from pyconsul.net.rpc import RpcServer
from pyconsul.raft.messages import Server
from pyconsul.raft.quorum import majority
from pyconsul.server.peer_rpc.rpc_methods import DISK_LIMIT, RpcPool
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.server.replication.disk_space import DiskSpace, Level
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

SMALL_BYTES = 2 << 20
"""A state below this size is never limited by disk space, because deleting it would not help."""
DEDICATED_SHARE = 0.5
"""A disk counts as dedicated if the state and the free space together are at least this share of it."""
POLL_SECONDS = 1.0


class DiskLimits:
    """The limit of this server's disk, and at the leader also the limits that the other voters report."""

    def __init__(self, raft: RaftLoop, space: DiskSpace, pool: RpcPool, tasks: Tasks, logger: logging.Logger) -> None:
        self._raft = raft
        self._space = space
        self._pool = pool
        self._tasks = tasks
        self._logger = logger
        # The last report of each server, by ID. Only the leader reads them. A missing report, or None, means no limit.
        self._reports: dict[str, DiskLimit | None] = {}
        self._polling: asyncio.Task[None] | None = None  # The latest poll. At most one runs at a time.

    def register(self, server: RpcServer) -> None:
        server.register(DISK_LIMIT, lambda _, reply: send_reply(reply, self._own_limit()))

    def tick(self) -> None:
        """Starts the leader's next poll of the other voters. Any other server forgets their reports."""
        if not self._raft.is_leader:
            self._reports.clear()
        elif self._raft.machine.store.size >= SMALL_BYTES and (self._polling is None or self._polling.done()):
            self._polling = self._tasks.start(self._poll())

    def state_bytes_max(self) -> float:
        """Returns the size of the largest state that fits the disks of a quorum (see ``_quorum``).

        So one small disk sets no limit, as long as the other voters in contact are a majority.
        """
        limits = sorted((each.state_bytes if each else math.inf for each in self._limits()), reverse=True)
        return limits[self._quorum(len(limits)) - 1]

    def are_exhausted(self) -> bool:
        """Returns whether every quorum includes a dedicated disk that cannot take another snapshot."""
        limits = self._limits()
        with_room = sum(not (each and each.is_exhausted and each.is_dedicated) for each in limits)
        return with_room < self._quorum(len(limits))

    def fits_own_disk(self, state_bytes: int, log_bytes: int) -> bool:
        """Returns whether a snapshot of ``state_bytes`` fits on this server's disk after ``log_bytes`` more of log."""
        return state_bytes < SMALL_BYTES or not self._space.is_below(Level.RESERVE, state_bytes, taken=log_bytes)

    def _own_limit(self) -> DiskLimit | None:
        """Returns the limit that this server's disk puts on the state, or None if the free space is unknown.

        Each byte of growth counts twice: it takes free space in the log, and it enlarges the next snapshot.
        """
        space = self._space
        if (free := space.free_bytes) is None:
            return None
        size = self._raft.machine.store.size
        limit = size + int((free - space.needed_bytes) / (1 + Level.CRITICAL.factor))
        is_dedicated = size + free >= DEDICATED_SHARE * space.total_bytes
        is_exhausted = size >= SMALL_BYTES and space.is_settled and space.is_below(Level.EXHAUSTED, size)
        return DiskLimit(max(SMALL_BYTES, limit), is_dedicated, is_exhausted)

    def _limits(self) -> list[DiskLimit | None]:
        return [self._own_limit(), *(self._reports.get(each.id) for each in self._other_voters())]

    def _quorum(self, in_contact: int) -> int:
        """Returns how many disks must have room: a majority, or all servers ``in_contact`` if they are fewer."""
        return min(majority(max(1, len(self._raft.core.voters))), in_contact)

    def _other_voters(self) -> list[Server]:
        """Returns the other voters that are in contact with this leader; none if this server is not the leader."""
        core = self._raft.core
        peers = core.progress() if self._raft.is_leader else {}
        voters = (each for each in core.configuration.servers if each.voter and each.id in peers)
        return [each for each in voters if each.id != core.id and core.is_in_contact(peers[each.id])]

    async def _poll(self) -> None:
        await asyncio.gather(asyncio.sleep(POLL_SECONDS), *map(self._ask, self._other_voters()))

    async def _ask(self, server: Server) -> None:
        """Fetches a server's disk limit. If the server does not reply, its last report stays in force."""
        try:
            self._reports[server.id] = await self._pool.client(server.address).invoke(DISK_LIMIT, None, POLL_SECONDS)
        except PyconsulError as error:
            self._logger.debug("a server has not reported its disk space", extra=pairs(id=server.id, error=error))
