"""Bootstraps a new cluster once ``bootstrap.py`` decides so, unless one of the servers already belongs to a cluster."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import PeerError, RpcError
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.resolve import split_host_port
from pyconsul.net.method import Method
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server import rpc_methods
from pyconsul.server.bootstrap import Conflict, QueryPeers, decide
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus import Consensus
from pyconsul.server.membership import Membership
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.tags import ServerInfo
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

PEERS_RETRY = RetryPolicy(0.25, 4.0)
PEERS_TRIES = 6
PEERS_SECONDS = 2.0
PEERS_AT_ONCE = 32
TWO_CLUSTERS = "Two nodes are in bootstrap mode. Only one node should be in bootstrap mode, not adding Raft peer."
OTHER_CLUSTER = (
    "A server of another cluster has joined this one. No server is added to Raft until it is gone: stop it, delete "
    "serf/*.snapshot in its data directory, and correct its retry_join. Before you start it again, wait until it has "
    "failed in members -wan, and remove it here with force-leave -prune. If it is meant to belong to this cluster, "
    "delete its whole data directory instead, and start it with retry_join and without -bootstrap"
)
PEERS_REPORTED = "Existing Raft peers reported by server, disabling bootstrap mode"
CHECK_RETRY = RetryPolicy(1.0)

Discover = Callable[[], Awaitable[Sequence[str]]]
"""Looks up the join addresses that are not in the configuration, such as those of cloud auto-join."""


class Bootstrapper:
    """Decides whether this server bootstraps a cluster, and which servers may join it.

    ``expect``: how many servers the first election waits for; 0 once there is a cluster.
    """

    def __init__(
        self,
        config: ServerConfig,
        raft: RaftLoop,
        consensus: Consensus,
        pool: rpc_methods.RpcPool,
        membership: Callable[[], Membership | None],
        tasks: Tasks,
        logger: logging.Logger,
    ) -> None:
        self.expect = 0 if config.bootstrap or raft.core.last_index else config.bootstrap_expect
        self._config = config
        self._raft = raft
        self._consensus = consensus
        self._pool = pool
        self._membership = membership
        self._tasks = tasks
        self._logger = logger
        self._querying = False

    async def should_bootstrap_alone(self, discover: Discover | None) -> bool:
        """Whether this server bootstraps alone: in bootstrap mode, with an empty data directory, if no cluster
        exists.
        """
        core = self._raft.core
        if not self._config.bootstrap or core.last_index or core.term:
            return False
        return not await self.cluster_exists(await discover() if discover else ())

    def bootstrap_alone(self, address: str) -> None:
        """Bootstraps a single-server cluster. ``address``: this server's advertised RPC address."""
        self._raft.core.bootstrap(Configuration((Server(self._config.node_id, address, True),)))

    async def cluster_exists(self, discovered: Sequence[str] = ()) -> bool:
        """Whether a join address belongs to a server that has Raft peers: then this one has only lost its disk.

        Bootstrapping again would cause a split brain, and the two leaders would overwrite each other's log.
        """
        members = [*self._config.join, *discovered]
        for start in range(0, len(members), PEERS_AT_ONCE):
            if any(await asyncio.gather(*map(self._has_peers, members[start : start + PEERS_AT_ONCE]))):
                return True
        return False

    async def _has_peers(self, member: str) -> bool:
        try:
            address = join_host_port(split_host_port(member, 0)[0], self._config.rpc_port)
        except PeerError:
            return False
        if peers := await self._query_peers(address):
            self._logger.warning(PEERS_REPORTED, extra=pairs(server=member))
        return bool(peers)

    async def may_join(self, server: ServerInfo) -> bool:
        """Whether a leader may add this server to the Raft configuration."""
        if await self.sees_foreign_server():
            return False
        if await self._consensus.format_gate.can_join(server):
            return True
        self._logger.error(
            "a server cannot join: its version is too old for the cluster's data", extra=pairs(server=server.name)
        )
        return False

    async def sees_foreign_server(self) -> bool:
        """Whether the leader sees an alive server of another cluster, because two clusters were joined.

        Until one of them is gone, no server is added: one that both leaders know would take entries from either. A
        server outside the Raft configuration is a former member, and not foreign, if its peers include a current member
        or a former member that lists a current one.
        """
        membership = self._membership()
        if membership is None:
            return False
        # By ID, not address: a server with a new disk has its old address, which the old cluster still knows.
        ids = {server.id for server in self._raft.core.configuration.servers}
        others = [
            (server, await self._query_peers(server.rpc_address, rpc_methods.PEER_IDS))
            for server in membership.servers()
            if server.id not in ids and server.status == ALIVE
        ]
        ids |= {server.id for server, peers in others if ids & peers}
        for server, peers in others:
            both_bootstrapped = server.bootstrap and self._config.bootstrap  # also if the other one does not reply
            if not ids & peers and (peers or both_bootstrapped):
                self._logger.error(TWO_CLUSTERS if both_bootstrapped else OTHER_CLUSTER, extra=pairs(other=server.name))
                return True
        return False

    async def _query_peers(self, address: str, method: Method[None, list[str]] = rpc_methods.STATUS_PEERS) -> set[str]:
        """The Raft peers that a server reports; none if it does not reply."""
        try:
            return set(await self._pool.client(address).invoke(method, None, PEERS_SECONDS))
        except RpcError:
            return set()

    def check(self) -> None:
        """Called when a server joins."""
        membership, core = self._membership(), self._raft.core
        if membership is None or self.expect == 0 or self._querying:
            return
        if core.last_index or core.term:
            self.expect = 0  # it has a log, or got a vote request: there is a cluster
            return
        decision = decide(self.expect, self._config.datacenter, membership.servers())
        if isinstance(decision, Conflict):
            self._logger.error("%s", decision.why)
        elif isinstance(decision, QueryPeers):
            self._querying = True
            self._tasks.start(self._query_and_bootstrap(decision, membership.servers()))

    async def _query_and_bootstrap(self, decision: QueryPeers, servers: list[ServerInfo]) -> None:
        core = self._raft.core
        try:
            for server in servers:
                if await self._peers_of(server):
                    self._logger.info(PEERS_REPORTED, extra=pairs(server=server.name))
                    self.expect = 0
                    return
            if core.last_index or core.term:
                return
            addresses = ",".join(each.address for each in decision.configuration.servers)
            self._logger.info("Found expected number of peers, attempting bootstrap", extra=pairs(peers=addresses))
            core.bootstrap(decision.configuration)
            self.expect = 0
            self._raft.wake()
        finally:
            self._querying = False
            # Servers that joined meanwhile were not checked.
            if self.expect and not core.last_index:
                asyncio.get_running_loop().call_later(CHECK_RETRY.delay(), self.check)

    async def _peers_of(self, server: ServerInfo) -> list[str]:
        if server.id == self._config.node_id:
            return self._consensus.peer_addresses()
        for attempt in range(1, PEERS_TRIES + 1):
            try:
                return await self._pool.client(server.rpc_address).invoke(rpc_methods.STATUS_PEERS, None)
            except RpcError as error:
                self._logger.error(
                    "Failed to confirm peer status for server (will retry)",
                    extra=pairs(server=server.name, error=error),
                )
                if not self._is_alive(server):
                    return []  # a server that never replies does not block the others
                await asyncio.sleep(PEERS_RETRY.delay(attempt))
        return []

    def _is_alive(self, server: ServerInfo) -> bool:
        membership = self._membership()
        known = membership.servers() if membership is not None else []
        return any(each.id == server.id and each.status == ALIVE for each in known)
