"""Bootstraps a new cluster once ``bootstrap.py`` decides so, unless one of the servers already belongs to a cluster."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import PeerError
from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.gossip.pool.resolve import with_default_port
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.config import ServerConfig
from pyconsul.server.lifecycle.bootstrap import Conflict, Decision, QueryPeers, decide
from pyconsul.server.lifecycle.lineage_rpc import LineageAnswer, ask_lineage
from pyconsul.server.membership import Membership
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.tags import ServerInfo
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

PEERS_RETRY = RetryPolicy(0.25, 4.0)
LOGGED_ATTEMPTS = 15
"""One in this many failed attempts to query the peers is logged: about one a minute."""
PEERS_SECONDS = 2.0
PEERS_AT_ONCE = 32
PEERS_REPORTED = "Existing Raft peers reported by server, disabling bootstrap mode"
UNCONFIRMED = "Failed to confirm peer status for server (will retry)"

Discover = Callable[[], Awaitable[Sequence[str]]]
"""A function that looks up the join addresses that are not in the configuration, such as those of cloud auto-join."""


class Bootstrapper:
    """The part of a server that decides whether it bootstraps a new cluster, and then does so.

    ``expect`` is the number of servers that the first election waits for, and 0 once there is a cluster. ``silent``
    lists the alive servers that have not said yet whether they have a cluster.
    """

    def __init__(
        self,
        config: ServerConfig,
        raft: RaftLoop,
        pool: rpc_methods.RpcPool,
        membership: Callable[[], Membership | None],
        tasks: Tasks,
        logger: logging.Logger,
    ) -> None:
        self.expect = 0 if config.bootstrap or raft.core.last_index else config.bootstrap_expect
        self.silent: list[ServerInfo] = []
        self._config = config
        self._raft = raft
        self._pool = pool
        self._membership = membership
        self._tasks = tasks
        self._logger = logger
        self._querying = False
        self._conflict = ""

    @property
    def knows_of_cluster(self) -> bool:
        """Whether this server has a log, or has stored the term of a leader or candidate.

        If so, it never bootstraps.
        """
        return bool(self._raft.core.last_index or self._raft.core.term)

    async def should_bootstrap_alone(self, discover: Discover | None = None) -> bool:
        """Returns whether this server should bootstrap a single-server cluster.

        It should if it is in bootstrap mode, has an empty data directory, and finds no cluster at its join addresses.
        """
        if not self._config.bootstrap or self.knows_of_cluster:
            return False
        return not await self.cluster_exists(await discover() if discover else ())

    def bootstrap_alone(self, address: str) -> None:
        """Bootstraps a single-server cluster. ``address`` is this server's advertised RPC address."""
        self._raft.core.bootstrap(Configuration((Server(self._config.node_id, address, True),)))

    async def cluster_exists(self, discovered: Sequence[str] = ()) -> bool:
        """Returns whether a server at one of the configured or ``discovered`` join addresses has a cluster.

        If so, this server has only lost its disk. Bootstrapping again would cause a split brain, and the two leaders
        would overwrite each other's log.
        """
        members = [*self._config.join, *discovered]
        for start in range(0, len(members), PEERS_AT_ONCE):
            if any(await asyncio.gather(*map(self._is_cluster_at, members[start : start + PEERS_AT_ONCE]))):
                return True
        return False

    async def _is_cluster_at(self, member: str) -> bool:
        """Returns whether a server at this join address has a cluster.

        No answer counts as no cluster, because the first server must be able to start alone.
        """
        try:
            host, _ = with_default_port(member, 0)
        except PeerError:  # An invalid address is reported later, by the join.
            return False
        answer = await self._ask(join_host_port(host, self._config.rpc_port))
        if answer.has_cluster:
            self._logger.warning(PEERS_REPORTED, extra=pairs(server=member))
        return answer.has_cluster

    def check(self) -> None:
        """Decides anew, in the background, whether to bootstrap. Call this when the servers in gossip change."""
        if self.expect and not self._querying:
            self._querying = True
            self._tasks.start(self._query_and_bootstrap())

    async def _query_and_bootstrap(self) -> None:
        """Asks the other servers whether they have a cluster, and bootstraps if none has. Logs conflicting settings.

        An alive server that does not answer may have a cluster, so it is asked until it answers or gossip declares it
        failed.
        """
        attempt = 0
        try:
            while isinstance(decision := self._decide(), QueryPeers):
                attempt += 1
                if await self._is_cluster_in_gossip(attempt):
                    self.expect = 0
                elif self.silent:
                    await asyncio.sleep(PEERS_RETRY.delay(attempt))
                elif self._decide() == decision:  # The servers may have changed while they were asked.
                    self._bootstrap(decision.configuration)
            conflict = decision.why if isinstance(decision, Conflict) else ""
            if conflict and conflict != self._conflict:
                self._logger.error("%s", conflict)
            self._conflict = conflict
        finally:
            self._querying, self.silent = False, []

    def _servers(self) -> list[ServerInfo]:
        membership = self._membership()
        servers = membership.servers() if membership is not None else []
        return [each for each in servers if each.datacenter == self._config.datacenter]

    def _decide(self) -> Decision | None:
        if self.knows_of_cluster:
            self.expect = 0
        return decide(self.expect, self._servers()) if self.expect else None

    def _bootstrap(self, configuration: Configuration) -> None:
        addresses = ",".join(each.address for each in configuration.servers)
        self._logger.info("Found expected number of peers, attempting bootstrap", extra=pairs(peers=addresses))
        self._raft.core.bootstrap(configuration)
        self._raft.wake()

    async def _is_cluster_in_gossip(self, attempt: int) -> bool:
        """Returns whether an alive or failed server says that it has a cluster.

        The alive servers that do not answer are stored in ``silent``.
        """
        others = [each for each in self._servers() if each.id != self._config.node_id]
        others = [each for each in others if each.status in (ALIVE, FAILED)]
        answers = await asyncio.gather(*(self._ask(each.rpc_address) for each in others))
        self.silent = []
        for server, answer in zip(others, answers, strict=True):
            if answer.has_cluster:
                self._logger.info(PEERS_REPORTED, extra=pairs(server=server.name))
            elif answer.error is not None and server.status == ALIVE:
                self.silent.append(server)
                if attempt % LOGGED_ATTEMPTS == 1:
                    fields = pairs(server=server.name, address=server.rpc_address, error=answer.error)
                    self._logger.error(UNCONFIRMED, extra=fields)
        return any(answer.has_cluster for answer in answers)

    async def _ask(self, address: str) -> LineageAnswer:
        return await ask_lineage(self._pool.client(address), seconds_max=PEERS_SECONDS)
