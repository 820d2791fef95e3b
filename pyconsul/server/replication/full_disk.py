"""What a server does while its disk is full: it refuses writes, and a leader hands over to a server with free space.

The other servers are asked first. Those that are full too could not store their votes. Without a majority that can, the
leader would be deposed and not replaced, and then reads, which need no disk space, would fail as well.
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
AGAIN_SECONDS = 2.0
ASK_SECONDS_MAX = 1.0


class FullDisk:
    """Reacts to a full disk. ``changed`` is called when the one with ``data_dir`` is full, or has space again."""

    def __init__(self, raft: RaftLoop, pool: RpcPool, data_dir: Path, tasks: Tasks, logger: logging.Logger) -> None:
        self._raft = raft
        self._pool = pool
        self._data_dir = data_dir
        self._tasks = tasks
        self._logger = logger
        self._handing_over: asyncio.Task[None] | None = None

    def changed(self, full: bool) -> None:
        self._raft.set_disk_full(full)
        if not full:
            self._logger.info("there is space on the device again")
            return
        if self._handing_over is None or self._handing_over.done():
            self._handing_over = self._tasks.start(self._hand_over())
        self._logger.error(FULL_LEADER if self._raft.is_leader else FULL_FOLLOWER, extra=pairs(below=self._data_dir))

    def register(self, server: RpcServer) -> None:
        server.register(rpc_methods.HAS_ROOM, self._on_has_room)

    def _on_has_room(self, argument: None, reply: Reply) -> None:
        reply(None, rpc_methods.encode_result(not self._raft.disk_full))

    async def _hand_over(self) -> None:
        """Returns when there is room again."""
        core = self._raft.core
        while self._raft.disk_full:
            if self._raft.is_leader and not core.transferring:
                heir = await self._heir()
                if heir and self._raft.is_leader and self._raft.disk_full:
                    self._transfer(heir)
            await asyncio.sleep(AGAIN_SECONDS)

    def _transfer(self, heir: str) -> None:
        try:
            self._raft.core.transfer_leadership(heir)
        except PyconsulError as error:  # no voter any more; the next round asks anew
            self._logger.debug("leadership stays on the full disk", extra=pairs(error=error))
            return
        self._logger.info("transferring leadership to a server with free disk space", extra=pairs(id=heir))
        self._raft.wake()

    async def _heir(self) -> str:
        """The ID of the voter with the longest log among those with free space; empty if they are no majority."""
        core = self._raft.core
        others = [each for each in core.configuration.servers if each.voter and each.id != core.id]
        answers = await asyncio.gather(*map(self._has_room, others))
        with_room = {each.id for each, has_room in zip(others, answers, strict=True) if has_room}
        peers = [peer for peer in core.progress().values() if peer.id in with_room]
        if 2 * len(peers) <= len(core.voters):
            return ""
        return max(peers, key=lambda peer: peer.match).id

    async def _has_room(self, server: Server) -> bool:
        try:
            return await self._pool.client(server.address).ask(rpc_methods.HAS_ROOM, None, ASK_SECONDS_MAX)
        except PyconsulError as error:
            self._logger.debug("no response about free disk space", extra=pairs(id=server.id, error=error))
            return False
