"""While its disk is full, a server rejects writes, and a leader transfers leadership to a server with free space.

The other servers are queried first. Those that are full too could not persist their votes. Without a quorum that can,
the leader would be deposed and not replaced, and then reads, which need no disk space, would fail as well.
"""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path

from pyconsul.errors import PyconsulError
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.raft.messages import Server
from pyconsul.server import rpc_methods
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.rpc_methods import RpcPool
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

FULL_LEADER = "no space left on device: writes are refused until there is space or another leader, reads still work"
FULL_FOLLOWER = "no space left on device: this server falls behind until there is space"
RETRY_SECONDS = 2.0
CALL_SECONDS_MAX = 1.0


class FullDisk:
    """Reacts to a full disk. ``changed`` is called when the one with ``data_dir`` is full, or has space again."""

    def __init__(self, raft: RaftLoop, pool: RpcPool, data_dir: Path, tasks: Tasks, logger: logging.Logger) -> None:
        self._raft = raft
        self._pool = pool
        self._data_dir = data_dir
        self._tasks = tasks
        self._logger = logger
        self._transfer_task: asyncio.Task[None] | None = None

    def changed(self, full: bool) -> None:
        self._raft.set_disk_full(full)
        if not full:
            self._logger.info("there is space on the device again")
            return
        if self._transfer_task is None or self._transfer_task.done():
            self._transfer_task = self._tasks.start(self._transfer_loop())
        self._logger.error(FULL_LEADER if self._raft.is_leader else FULL_FOLLOWER, extra=pairs(below=self._data_dir))

    def register(self, server: RpcServer) -> None:
        server.register(rpc_methods.HAS_DISK_SPACE, self._on_has_room)

    def _on_has_room(self, argument: None, reply: Reply) -> None:
        reply(None, rpc_methods.encode_result(not self._raft.disk_full))

    async def _transfer_loop(self) -> None:
        """Keeps trying to transfer leadership, until there is space again."""
        core = self._raft.core
        while self._raft.disk_full:
            if self._raft.is_leader and not core.transferring:
                successor = await self._successor()
                if successor and self._raft.is_leader and self._raft.disk_full:
                    self._transfer(successor)
            await asyncio.sleep(RETRY_SECONDS)

    def _transfer(self, successor: str) -> None:
        try:
            self._raft.core.transfer_leadership(successor)
        except PyconsulError as error:  # no longer a voter; the next round picks again
            self._logger.debug("leadership stays on the full disk", extra=pairs(error=error))
            return
        self._logger.info("transferring leadership to a server with free disk space", extra=pairs(id=successor))
        self._raft.wake()

    async def _successor(self) -> str:
        """The ID of the voter with the longest log among those with free space; empty if they are not a quorum."""
        core = self._raft.core
        others = [each for each in core.configuration.servers if each.voter and each.id != core.id]
        replies = await asyncio.gather(*map(self._has_room, others))
        with_room = {each.id for each, has_room in zip(others, replies, strict=True) if has_room}
        peers = [peer for peer in core.progress().values() if peer.id in with_room]
        if 2 * len(peers) <= len(core.voters):
            return ""
        return max(peers, key=lambda peer: peer.match).id

    async def _has_room(self, server: Server) -> bool:
        try:
            return await self._pool.client(server.address).invoke(rpc_methods.HAS_DISK_SPACE, None, CALL_SECONDS_MAX)
        except PyconsulError as error:
            self._logger.debug("no response about free disk space", extra=pairs(id=server.id, error=error))
            return False
