"""Notices that a recovery with ``peers.json`` has made two clusters out of one.

This server stops if it is superseded: one of its voters leads a cluster that was recovered without it. In any other
case it only warns, and also if one of its followers is too old to stop as well. The rules are in lineage.py, and their
reasons in docs/design/server-life.md, "After a recovery".
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import closing

from pyconsul.errors import RpcError, StorageError
from pyconsul.gossip.member import ALIVE
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.raft.messages import Server
from pyconsul.server.connections import Connections
from pyconsul.server.lineage import TERM_GAP, Lineage, are_split_by_recovery, is_superseded
from pyconsul.server.lineage_rpc import ASK_SECONDS_MAX, ask_lineage, own_lineage, settled_lineage
from pyconsul.server.membership import is_outsider
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.rpc_methods import CHECK_RECOVERY, LINEAGE
from pyconsul.server.rpc_replies import send_reply
from pyconsul.server.tags import ServerInfo
from pyconsul.storage.superseded_file import SupersededFile
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

VOTERS_SECONDS = 1.0
SPLIT_SECONDS = 5.0
LOG_SECONDS = 60.0
WRITE_SECONDS_MAX = 30.0
"""How long a superseded server waits for a hung disk before it exits without writing ``raft/superseded``."""

OUT_OF_SERVICE = "this server was left out of a recovery with peers.json, and is stopping"
NOT_STORED = "The stop of this server could not be stored. Keep the server from being started again"
NOT_TOLD = "A server could not be told that this cluster was left out of a recovery. Stop it, if it still runs"
WAITING = (
    "The former leader has reported that the server at {address} was recovered with peers.json, without this cluster. "
    "This server keeps its data and waits for that server to confirm it, so let it reach that address. A restart can "
    "cost this server's data: first read 'If the lost servers return' in docs/reference/recovery.md"
)
SPLIT = (
    "Two clusters are running: that of {recovered} was recovered with peers.json, and that of {left_out} was not part "
    "of the recovery. Both accept writes and grant locks, so stop the servers of one of them now, and follow "
    "'If the lost servers return' in docs/reference/recovery.md. If they never were one cluster, follow "
    "'Separate two clusters' there instead"
)


class RecoveryWatch:
    """The search for a second cluster, which asks silent Raft peers and outsiders for their lineage.

    ``servers()`` returns the servers that gossip knows. ``on_service()`` is called when this server goes out of
    service. ``warnings`` is for ``pyconsul doctor``, and has an entry while a recovery separates this cluster from a
    second one that is running, and while this server waits to learn whether it is superseded.
    """

    def __init__(
        self, node_name: str, raft: RaftLoop, connections: Connections, file: SupersededFile,
        servers: Callable[[], list[ServerInfo]], clock: Clock, tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self.warnings: list[str] = []
        self.on_service: Callable[[], None] = lambda: None
        self._node_name = node_name
        self._raft = raft
        self._connections = connections
        self._file = file
        self._servers = servers
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._asking: set[Server] = set()
        self._reported: set[str] = set()
        """The IDs of the voters that a leader has reported as recovered, and that have not answered here yet."""
        self._is_stopping = False

    def register(self, server: RpcServer) -> None:
        server.register(CHECK_RECOVERY, self._on_check)
        server.register(LINEAGE, self._on_lineage)

    def _on_lineage(self, argument: None, reply: Reply) -> None:
        """Replies with this server's lineage, or with None if this server is superseded or waits to learn that.

        A leader adds no server whose lineage it does not know. So None keeps a recovered leader from overwriting this
        server's data.
        """
        send_reply(reply, None if self._is_stopping or self._awaited_voter() else settled_lineage(self._raft))

    def _awaited_voter(self) -> Server | None:
        """Returns a voter that the former leader has reported as recovered, if this server has no leader now."""
        core = self._raft.core
        reported = (each for each in core.configuration.servers if each.voter and each.id in self._reported)
        return None if core.leader_id else next(reported, None)

    # Stopping a superseded server

    async def watch_voters(self) -> None:
        """Repeats ``check_voters`` until it is cancelled."""
        while True:
            await asyncio.sleep(VOTERS_SECONDS)
            self.check_voters()

    def check_voters(self) -> None:
        """Starts asking voters whether they were recovered without this server.

        A leader asks the voters that are silent. A follower asks the voters that its leader has reported.
        """
        suspects = {*self._silent_members(), *self._reported}
        for server in self._raft.core.configuration.servers:
            if server.voter and server.id in suspects and server not in self._asking:
                self._asking.add(server)
                self._tasks.start(self._check(server))

    def _silent_members(self) -> Iterator[str]:
        """Returns the IDs of the peers that have not answered this leader yet, or not lately. A follower has none."""
        core = self._raft.core
        return (id_ for id_, peer in core.peers.items() if not (peer.match and core.is_in_contact(peer)))

    def _on_check(self, voter_id: str, reply: Reply) -> None:
        """Handles the leader's report that the voter ``voter_id`` has superseded it.

        This follower asks that voter, and stops only if it gets the same evidence itself.
        """
        if voter_id in self._raft.core.voters:
            self._reported.add(voter_id)
            self.check_voters()
        send_reply(reply, None)

    async def _check(self, voter: Server) -> None:
        other = await self._ask(voter.id, voter.address)
        self._asking.remove(voter)
        if other is None:
            return
        all_will_stop = voter.id in self._reported or not self._has_older_follower(voter)
        self._reported.discard(voter.id)
        if is_superseded(own_lineage(self._raft), other) and all_will_stop and not self._is_stopping:
            await self._give_way(voter)

    def _has_older_follower(self, voter: Server) -> bool:
        """Returns whether an alive Raft peer other than ``voter`` is too old to stop when it is superseded.

        Such a follower would lose its data if the other servers stopped.
        """
        configuration = self._raft.core.configuration
        followers = (each for each in self._servers() if configuration.has(each.id) and each.id != voter.id)
        return any(each.status == ALIVE and (each.format or 0) < CHECK_RECOVERY.since for each in followers)

    async def _give_way(self, voter: Server) -> None:
        """Stops this superseded server.

        It stops serving at once, and exits when the stop is on disk and its followers have been told.
        """
        raft, self._is_stopping = self._raft, True
        followers = [each for each in raft.core.configuration.servers if each.id in raft.core.peers and each != voter]
        raft.take_out_of_service(OUT_OF_SERVICE)
        self.on_service()
        await asyncio.gather(self._store(voter), *(self._tell(each, voter) for each in followers))
        raft.fail(self._file.error(voter.address))

    async def _store(self, voter: Server) -> None:
        recovered_term = own_lineage(self._raft).last_term + TERM_GAP
        try:
            async with asyncio.timeout(WRITE_SECONDS_MAX):
                await asyncio.get_running_loop().run_in_executor(None, self._file.write, voter.address, recovered_term)
        except (StorageError, TimeoutError) as error:
            self._logger.error(NOT_STORED, extra=pairs(error=str(error) or "the disk does not respond"))

    async def _tell(self, follower: Server, voter: Server) -> None:
        try:
            with closing(self._connections.new_pool()) as pool:
                await pool.client(follower.address).invoke(CHECK_RECOVERY, voter.id, ASK_SECONDS_MAX)
        except RpcError as error:
            self._logger.warning(NOT_TOLD, extra=pairs(address=follower.address, error=error))

    # Warning of a second cluster

    async def watch_for_split(self) -> None:
        """Keeps ``warnings`` current, and logs them once a minute, until it is cancelled."""
        log_at = self._clock.monotonic()
        while True:
            await asyncio.sleep(SPLIT_SECONDS)
            awaited = self._awaited_voter()
            warning = WAITING.format(address=awaited.address) if awaited else await self._find_split()
            self.warnings = [warning] if warning else []
            if warning and self._clock.monotonic() >= log_at:
                log_at = self._clock.monotonic() + LOG_SECONDS
                self._logger.error("%s", warning)

    async def _find_split(self) -> str:
        """Returns the warning if this server and another each have a leader, with a recovery between them.

        Otherwise the result is empty.
        """
        servers = [each for each in self._servers() if self._may_have_other_leader(each)]
        answers = await asyncio.gather(*(self._ask(each.id, each.rpc_address) for each in servers))
        own = own_lineage(self._raft)
        for server, other in zip(servers, answers, strict=True):
            if other is None or not are_split_by_recovery(own, other):
                continue
            if own.last_term > other.last_term:
                return SPLIT.format(recovered=self._node_name, left_out=server.name)
            return SPLIT.format(recovered=server.name, left_out=self._node_name)
        return ""

    def _may_have_other_leader(self, server: ServerInfo) -> bool:
        """Returns whether ``server`` is alive, and is not known to follow this server's leader.

        The result is False for releases before 0.6.0, which cannot tell their leader.
        """
        core = self._raft.core
        if not core.leader_id or server.status != ALIVE or (server.format or 0) < LINEAGE.since:
            return False
        return is_outsider(server, core.configuration, core.id) or server.id in self._silent_members()

    async def _ask(self, server_id: str, address: str) -> Lineage | None:
        """Returns a server's lineage, or None if the server does not tell it.

        Each request uses a new connection: after a partition, TCP's backoff can keep an old one silent for minutes.
        """
        with closing(self._connections.new_pool()) as pool:
            return (await ask_lineage(pool.client(address), self._raft.core.configuration, server_id)).lineage
