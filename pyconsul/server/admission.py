"""Asks servers outside the Raft configuration for their lineage (lineage.py): a leader before it adds one, and any
other server before it follows one. Nothing waits for the answers.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial

from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.raft.on_vote import CANDIDACY_TIMEOUTS
from pyconsul.server.config import ELECTION_TICKS, ServerConfig
from pyconsul.server.consensus import Consensus
from pyconsul.server.lineage import Lineage, can_elect, foreign_servers, is_recovered_since, may_lead
from pyconsul.server.lineage_rpc import LineageAnswer, ask_lineage, settled_lineage
from pyconsul.server.membership import is_outsider, outsiders
from pyconsul.server.rpc_methods import LINEAGE
from pyconsul.server.rpc_replies import send_reply
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

VERDICT_SECONDS = 3.0
"""For how long a leader may add a server that it has admitted, and a follower ignores one that it has refused."""
FOLLOW_TICKS = CANDIDACY_TIMEOUTS * ELECTION_TICKS
"""For how long a follower hears an outsider of its own cluster. This must outlast an election: the request that caused
the question was dropped, and the candidate sends the next one only after its election timeout.
"""
RETRY = RetryPolicy(0.25, 4.0)
LOG_SECONDS = 60.0

SILENT = "A server does not answer at its server port, and is not added to Raft until it does. Open that port"
TOO_OLD = "a server cannot join: its version is too old for the cluster's data"
TWO_CLUSTERS = "Two nodes are in bootstrap mode. Only one node should be in bootstrap mode, not adding Raft peer."
OTHER_CLUSTER = (
    "A server of another cluster has joined this one. It is not added to Raft, and while its cluster can elect a "
    'leader, no new server is. Follow "Separate two clusters" in docs/reference/recovery.md. If it is meant to belong '
    "to this cluster, move its whole data directory away instead, and start it with retry_join and without -bootstrap"
)
CLAIMED = (
    "A server of another cluster counts this one as a member: this one may have bootstrapped after it had lost its "
    "log. Each keeps its own data, so first decide which is right. Stop each server with the wrong data, move its "
    "whole data directory away, and start it with retry_join and without -bootstrap"
)
LEFT_OUT = (
    "A server that was left out of the recovery with peers.json is running. It is not added to Raft, and while its "
    "cluster can elect a leader, no new server is. Follow 'If the lost servers return' in docs/reference/recovery.md"
)


class Admission:
    """Keeps two clusters apart that share a gossip pool. ``servers()``: those that gossip knows, by their IDs."""

    def __init__(
        self, config: ServerConfig, consensus: Consensus, servers: Callable[[], Mapping[str, ServerInfo]], clock: Clock,
        tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self._config = config
        self._consensus = consensus
        self._raft = consensus.raft
        self._servers = servers
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._wanted = asyncio.Event()
        self._admitted: Collection[ServerInfo] = ()
        self._admitted_until = 0.0
        self._may_follow: dict[str, bool] = {}
        self._logged_at: dict[tuple[str, str], float] = {}

    def register(self, server: RpcServer) -> None:
        server.register(LINEAGE, self._on_lineage)

    def _on_lineage(self, argument: None, reply: Reply) -> None:
        send_reply(reply, settled_lineage(self._raft))

    # At the leader

    def may_join(self, server: ServerInfo) -> bool:
        """Whether the leader may add this server now, or store its new address. If unknown, ``lead`` finds out."""
        core = self._raft.core
        if not is_outsider(server, core.configuration, core.id):
            return True
        is_admitted = server in self._admitted and self._clock.monotonic() < self._admitted_until
        if not is_admitted:
            self._wanted.set()
        return is_admitted

    async def lead(self, on_admitted: Callable[[list[str]], None]) -> None:
        """The leader's duty. ``on_admitted`` gets node names. A server that is kept out is asked again."""
        failures = 0
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY.delay(failures) if failures else None):
                    await self._wanted.wait()
            self._wanted.clear()
            applicants = outsiders(self._servers(), self._raft.core.configuration, self._raft.core.id)
            self._admitted = admitted = await self._admit(applicants)
            self._admitted_until = self._clock.monotonic() + VERDICT_SECONDS
            on_admitted([each.name for each in admitted])
            failures = failures + 1 if len(admitted) < len(applicants) else 0

    async def _admit(self, applicants: list[ServerInfo]) -> list[ServerInfo]:
        """The applicants that may join. No new one may while another cluster can elect a leader: both would add it."""
        answers, own = await asyncio.gather(*map(self._ask, applicants)), settled_lineage(self._raft)
        if own is None:
            return []
        asked = list(zip(applicants, answers, strict=True))
        not_new = {server.id for server, answer in asked if answer.has_cluster or answer.error}
        foreign = foreign_servers(own, [each.lineage for each in answers if each.lineage is not None], not_new)
        is_contested = any(can_elect(each, not_new) for each in foreign)
        admitted = []
        for server, (lineage, error) in asked:
            if error is not None:
                self._log(SILENT, server.name, server=server.name, address=server.rpc_address, error=error)
            elif lineage is None:
                continue
            elif lineage in foreign:
                self._log_foreign(own, server, lineage)
            elif not self._consensus.format_gate.can_join(server):
                self._log(TOO_OLD, server.name, server=server.name)
            elif not (is_contested and lineage.is_new):
                admitted.append(server)
        return admitted

    # At the others

    def may_follow(self, server_id: str) -> bool:
        """Whether a server without a leader accepts the Raft messages of an outsider. They are lost until it knows."""
        if server_id not in self._may_follow and (server := self._servers().get(server_id)) is not None:
            self._may_follow[server_id] = False
            self._tasks.start(self._check_leader(server))
        return self._may_follow.get(server_id, False)

    async def _check_leader(self, server: ServerInfo) -> None:
        other, own = (await self._ask(server)).lineage, settled_lineage(self._raft)
        seconds = VERDICT_SECONDS
        if own is None or other is None:
            seconds = RETRY.delay()
        elif may_lead(other, own):
            self._may_follow[server.id] = True
            seconds = FOLLOW_TICKS * self._raft.tick_seconds
        elif own.id in other.peers:
            self._log_foreign(own, server, other)
        asyncio.get_running_loop().call_later(seconds, partial(self._may_follow.pop, server.id))

    # Both

    async def _ask(self, server: ServerInfo) -> LineageAnswer:
        await self._consensus.format_gate.probed_format(server)  # for ``can_join``
        client = self._consensus.pool.client(server.rpc_address)
        return await ask_lineage(client, self._raft.core.configuration, server.id)

    def _log_foreign(self, own: Lineage, server: ServerInfo, other: Lineage) -> None:
        if server.bootstrap and self._config.bootstrap:
            self._log(TWO_CLUSTERS, server.name, other=server.name)
        message = OTHER_CLUSTER
        if own.id in other.peers:
            message = LEFT_OUT if is_recovered_since(own, other) else CLAIMED
        self._log(message, server.name, other=server.name)

    def _log(self, message: str, name: str, **fields: object) -> None:
        now = self._clock.monotonic()
        self._logged_at = {key: at for key, at in self._logged_at.items() if now - at < LOG_SECONDS}
        if (message, name) not in self._logged_at:
            self._logged_at[message, name] = now
            self._logger.error(message, extra=pairs(**fields))
