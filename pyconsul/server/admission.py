"""Asks servers outside the Raft configuration for their lineage (lineage.py): a leader before it adds one, and any
other server before it follows one. Nothing waits for the answers.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.gossip.member import ALIVE
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus import Consensus
from pyconsul.server.lineage import Lineage, can_elect, foreign_servers, may_lead
from pyconsul.server.rpc_methods import LINEAGE, PEER_IDS, STATUS_PEERS
from pyconsul.server.rpc_replies import send_reply
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

ASK_SECONDS_MAX = 5.0
VERDICT_SECONDS = 3.0
"""For how long an answer counts."""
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


class Admission:
    """Keeps two clusters apart that share a gossip pool. ``servers()``: those that gossip knows, by their IDs."""

    def __init__(
        self, config: ServerConfig, consensus: Consensus, servers: Callable[[], Mapping[str, ServerInfo]], clock: Clock,
        tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self._config = config
        self._consensus = consensus
        self._servers = servers
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._wanted = asyncio.Event()
        self._admitted: Collection[str] = ()
        self._admitted_until = 0.0
        self._may_follow: dict[str, bool] = {}
        self._logged_at: dict[tuple[str, str], float] = {}

    def register(self, server: RpcServer) -> None:
        server.register(LINEAGE, self._on_lineage)

    def _on_lineage(self, argument: None, reply: Reply) -> None:
        send_reply(reply, self._own())

    def _own(self) -> Lineage | None:
        """None during a replay, which may not have come to the timeline yet."""
        core, store = self._consensus.raft.core, self._consensus.store
        origin = store.timeline.origin
        if not origin and core.applied_index < core.commit_index:
            return None
        peers, voters = [each.id for each in core.configuration.servers], list(core.voters)
        return Lineage(core.id, peers, voters, core.leader_id, origin, core.last_term, store.may_have_lost_origin)

    # At the leader

    def may_join(self, server: ServerInfo) -> bool:
        """Whether the leader may add this server now. If that is not known, ``lead`` finds out."""
        is_admitted = server.id in self._admitted and self._clock.monotonic() < self._admitted_until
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
            members = {each.id for each in self._consensus.raft.core.configuration.servers}
            outsiders = [each for each in self._servers().values() if each.status == ALIVE and each.id not in members]
            admitted = await self._admit(outsiders)
            self._admitted = {each.id for each in admitted}
            self._admitted_until = self._clock.monotonic() + VERDICT_SECONDS
            on_admitted([each.name for each in admitted])
            failures = failures + 1 if len(admitted) < len(outsiders) else 0

    async def _admit(self, outsiders: list[ServerInfo]) -> list[ServerInfo]:
        """No new server is admitted while another cluster can elect a leader: both would add it."""
        results, own = await asyncio.gather(*map(self._ask, outsiders)), self._own()
        if own is None:
            return []
        answers = {each.id: each for each in results if isinstance(each, Lineage)}
        not_new = {each.id for each in outsiders if each.id not in answers or not answers[each.id].is_new}
        foreign = foreign_servers(own, list(answers.values()), not_new)
        is_contested = any(can_elect(each, not_new) for each in foreign)
        admitted = []
        for server, result in zip(outsiders, results, strict=True):
            if result is None:
                continue
            if isinstance(result, str):
                self._log(SILENT, server.name, server=server.name, address=server.rpc_address, error=result)
            elif result in foreign:
                self._log_foreign(own, server, result)
            elif not self._consensus.format_gate.can_join(server):
                self._log(TOO_OLD, server.name, server=server.name)
            elif not (is_contested and result.is_new):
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
        other, own = await self._ask(server), self._own()
        seconds = VERDICT_SECONDS
        if own is None or not isinstance(other, Lineage):
            seconds = RETRY.delay()
        elif may_lead(other, own):
            self._may_follow[server.id] = True
        elif own.id in other.peers:
            self._log_foreign(own, server, other)
        asyncio.get_running_loop().call_later(seconds, partial(self._may_follow.pop, server.id))

    # Both

    async def _ask(self, server: ServerInfo) -> Lineage | str | None:
        """Its answer, or an error's text. An older release only tells its peers, the first one by their addresses."""
        client, gate = self._consensus.pool.client(server.rpc_address), self._consensus.format_gate
        try:
            if (server.format or FORMAT_1) >= LINEAGE.since:
                found = await client.invoke(LINEAGE, None, ASK_SECONDS_MAX)
                return found if found is None or found.id == server.id else "another server has its address"
            if await gate.probed_format(server) >= PEER_IDS.since:
                peers = await client.invoke(PEER_IDS, None, ASK_SECONDS_MAX)
            else:
                ids = {each.address: each.id for each in self._consensus.raft.core.configuration.servers}
                peers = [ids.get(each, each) for each in await client.invoke(STATUS_PEERS, None, ASK_SECONDS_MAX)]
        except RpcError as error:
            return str(error)
        return Lineage(server.id, peers, peers)

    def _log_foreign(self, own: Lineage, server: ServerInfo, other: Lineage) -> None:
        if server.bootstrap and self._config.bootstrap:
            self._log(TWO_CLUSTERS, server.name, other=server.name)
        self._log(CLAIMED if own.id in other.peers else OTHER_CLUSTER, server.name, other=server.name)

    def _log(self, message: str, name: str, **fields: object) -> None:
        now = self._clock.monotonic()
        self._logged_at = {key: at for key, at in self._logged_at.items() if now - at < LOG_SECONDS}
        if (message, name) not in self._logged_at:
            self._logged_at[message, name] = now
            self._logger.error(message, extra=pairs(**fields))
