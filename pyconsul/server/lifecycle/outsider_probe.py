"""Asks outsiders, the servers that are not in the Raft configuration, which cluster they belong to (lineage.py).

Two clusters that share a gossip pool must be kept apart. So a leader asks before it adds an outsider (admission.py),
and any other server asks before it follows one (outside_leaders.py).
"""

import logging

from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus import Consensus
from pyconsul.server.lifecycle.lineage import Lineage, is_recovered_since
from pyconsul.server.lifecycle.lineage_rpc import LineageAnswer, ask_lineage
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle
from pyconsul.system.retry import RetryPolicy

VERDICT_SECONDS = 3.0
"""For how long a leader may add a server that it has admitted, and a follower ignores a server that it has refused."""
RETRY = RetryPolicy(0.25, 4.0)
LOG_SECONDS = 60.0

TWO_CLUSTERS = "Two nodes are in bootstrap mode. Only one node should be in bootstrap mode, not adding Raft peer."
OTHER_CLUSTER = (
    "A server of another cluster has joined this one. It is not added to Raft, and while its cluster can elect a "
    'leader, no new server is. Follow "Separate two clusters" in docs/operate/recovery.md. If it is meant to belong '
    "to this cluster, move its whole data directory away instead, and start it with retry_join and without -bootstrap"
)
CLAIMED = (
    "A server of another cluster counts this one as a member: this one may have bootstrapped after it had lost its "
    "log. Each keeps its own data, so first decide which is right. Stop each server with the wrong data, move its "
    "whole data directory away, and start it with retry_join and without -bootstrap"
)
LEFT_OUT = (
    "A server that was left out of the recovery with peers.json is running. It is not added to Raft, and while its "
    "cluster can elect a leader, no new server is. Follow 'If the lost servers return' in docs/operate/recovery.md"
)
UNFINISHED = (
    "This server's recovery with peers.json has no leader yet, and a server that it left out is running. If that "
    "server has a leader, follow 'Abandon a recovery' in docs/operate/recovery.md"
)


class OutsiderProbe:
    """The request for an outsider's lineage, and the rate-limited log of why outsiders are refused."""

    def __init__(self, config: ServerConfig, consensus: Consensus, clock: Clock, logger: logging.Logger) -> None:
        self._config = config
        self._consensus = consensus
        self._raft = consensus.raft
        self._clock = clock
        self._logger = logger
        self._throttle = LogThrottle(LOG_SECONDS)

    async def ask(self, server: ServerInfo) -> LineageAnswer:
        client = self._consensus.pool.client(server.rpc_address)
        return await ask_lineage(client, server.id)

    def log_foreign(self, own: Lineage, server: ServerInfo, other: Lineage) -> None:
        """Logs that a server belongs to another cluster, with the remedy that fits the likely cause."""
        if server.bootstrap and self._config.bootstrap:
            self.log(TWO_CLUSTERS, server.name, other=server.name)
        message = OTHER_CLUSTER
        if own.id in other.peers and is_recovered_since(own, other):
            message = UNFINISHED if self._raft.core.is_unconfirmed else LEFT_OUT
        elif own.id in other.peers:
            message = CLAIMED
        self.log(message, server.name, other=server.name)

    def log(self, message: str, name: str, **fields: object) -> None:
        """Logs an error about the node ``name``, unless the same one was logged within ``LOG_SECONDS``."""
        if self._throttle.allows((message, name), now=self._clock.monotonic()):
            self._logger.error(message, extra=pairs(**fields))
