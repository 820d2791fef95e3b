"""Decides whether a server without a leader accepts Raft messages from a server outside its configuration.

The sender may have been added while this server was away, or it may belong to another cluster.
"""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial

from pyconsul.raft.on_vote import CANDIDACY_TIMEOUTS
from pyconsul.server.config import ELECTION_TICKS
from pyconsul.server.lifecycle.lineage import may_lead
from pyconsul.server.lifecycle.lineage_rpc import settled_lineage
from pyconsul.server.lifecycle.outsider_probe import RETRY, VERDICT_SECONDS, OutsiderProbe
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.tags import ServerInfo
from pyconsul.system.tasks import Tasks

FOLLOW_TICKS = CANDIDACY_TIMEOUTS * ELECTION_TICKS
"""For how long a follower accepts messages from an outsider that has turned out to be of its own cluster.

This must outlast an election: the candidate's first request was dropped during the check, and it sends the next one
only after its election timeout.
"""


class OutsideLeaders:
    """A follower's cache of which leaders and candidates outside its Raft configuration belong to its cluster.

    ``servers()`` returns the servers that gossip knows, by ID.
    """

    def __init__(
        self, raft: RaftLoop, probe: OutsiderProbe, servers: Callable[[], Mapping[str, ServerInfo]], tasks: Tasks
    ) -> None:
        self._raft = raft
        self._probe = probe
        self._servers = servers
        self._tasks = tasks
        # The verdicts by server ID. An entry is False while its check runs, and then has one timer that removes it.
        self._may_follow: dict[str, bool] = {}

    def may_follow(self, server_id: str) -> bool:
        """Returns whether to accept Raft messages from this outsider.

        The first call starts a check in the background. The result is False until that check has succeeded.
        """
        if server_id not in self._may_follow and (server := self._servers().get(server_id)) is not None:
            self._may_follow[server_id] = False
            self._tasks.start(self._check_leader(server))
        return self._may_follow.get(server_id, False)

    async def _check_leader(self, server: ServerInfo) -> None:
        other, own = (await self._probe.ask(server)).lineage, settled_lineage(self._raft)
        seconds = VERDICT_SECONDS
        if own is None or other is None:
            seconds = RETRY.delay()
        elif may_lead(other, own):
            self._may_follow[server.id] = True
            seconds = FOLLOW_TICKS * self._raft.tick_seconds
        elif own.id in other.peers:
            self._probe.log_foreign(own, server, other)
        asyncio.get_running_loop().call_later(seconds, partial(self._may_follow.pop, server.id))
