"""Notices that a recovery with ``peers.json`` has made two clusters out of one, and warns of it.

No server stops for that, because only an operator can tell a real recovery from an abandoned one. See
docs/design/server-life.md, "After a recovery".
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import closing

from pyconsul.gossip.member import ALIVE
from pyconsul.model.autopilot import AutopilotSummary
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.server.lifecycle.lineage import Lineage, are_split_by_recovery
from pyconsul.server.lifecycle.lineage_rpc import ask_lineage, own_lineage, settled_lineage
from pyconsul.server.membership import is_outsider
from pyconsul.server.peer_rpc.connections import Connections
from pyconsul.server.peer_rpc.rpc_methods import LINEAGE
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Clock
from pyconsul.system.log_throttle import LogThrottle

SPLIT_SECONDS = 5.0
LOG_SECONDS = 60.0

SPLIT = (
    "Two clusters are running: that of {recovered} was recovered with peers.json, and that of {left_out} was not part "
    "of the recovery. Both accept writes and grant locks, so one of them must be stopped now. Before you stop any "
    "server, read 'If the lost servers return' in docs/operate/recovery.md. If they never were one cluster, follow "
    "'Separate two clusters' there instead"
)


class RecoveryWatch:
    """The search for a second cluster, which asks silent Raft peers and outsiders for their lineage.

    ``servers()`` returns the servers that gossip knows. ``summary()`` returns the cluster's health, as the leader has
    last told it. ``warnings`` is for ``pyconsul doctor``, and has an entry while a recovery separates this cluster from
    a second one that is running.
    """

    def __init__(
        self, node_name: str, raft: RaftLoop, connections: Connections, servers: Callable[[], list[ServerInfo]],
        summary: Callable[[], AutopilotSummary | None], clock: Clock, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self.warnings: list[str] = []
        self._node_name = node_name
        self._raft = raft
        self._connections = connections
        self._servers = servers
        self._summary = summary
        self._clock = clock
        self._logger = logger

    def register(self, server: RpcServer) -> None:
        server.register(LINEAGE, self._on_lineage)

    def _on_lineage(self, argument: None, reply: Reply) -> None:
        send_reply(reply, settled_lineage(self._raft))

    def _silent_members(self) -> Iterator[str]:
        """Returns the IDs of the peers that may not have answered the leader yet, or not lately.

        A follower does not know which these are. It suspects all other followers, unless the cluster is healthy.
        """
        core = self._raft.core
        if not self._raft.is_leader:
            summary = self._summary()
            suspects = () if summary is not None and summary.healthy else core.configuration.servers
            return (each.id for each in suspects if each.id not in (core.id, core.leader_id))
        return (id_ for id_, peer in core.peers.items() if not (peer.match and core.is_in_contact(peer)))

    async def watch_for_split(self) -> None:
        """Keeps ``warnings`` current, and logs them once a minute, until it is cancelled."""
        throttle = LogThrottle(LOG_SECONDS)
        while True:
            await asyncio.sleep(SPLIT_SECONDS)
            warning = await self._find_split()
            self.warnings = [warning] if warning else []
            if warning and throttle.allows(now=self._clock.monotonic()):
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
        """Returns whether ``server`` is alive, and is not known to follow this server's leader."""
        core = self._raft.core
        if not core.leader_id or server.status != ALIVE:
            return False
        return is_outsider(server, core.configuration, core.id) or server.id in self._silent_members()

    async def _ask(self, server_id: str, address: str) -> Lineage | None:
        """Returns a server's lineage, or None if the server does not tell it.

        Each request uses a new connection: after a partition, TCP's backoff can keep an old one silent for minutes.
        """
        with closing(self._connections.new_pool()) as pool:
            return (await ask_lineage(pool.client(address), server_id)).lineage
