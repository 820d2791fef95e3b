"""What the leader knows of the health of all servers: its own, and the reports that it fetches from the others.

Each request for a report carries autopilot's summary, so that followers know it without a message of their own.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress

from pyconsul.codec.duration import SECOND
from pyconsul.errors import PyconsulError
from pyconsul.model.autopilot import AutopilotState, AutopilotSummary
from pyconsul.model.server_health import (
    BEHIND,
    NO_LEADER,
    OUT_OF_SERVICE,
    SLOWNESS,
    STARVED,
    HealthReport,
    Problem,
)
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.raft.messages import Server
from pyconsul.raft.progress import Progress
from pyconsul.server.backend import HealthApi
from pyconsul.server.peer_rpc.rpc_methods import EXCHANGE_HEALTH, HAS_DISK_SPACE, RpcPool
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

POLL_SECONDS = 1.0
CALL_SECONDS_MAX, STARVED_CALL_SECONDS_MAX = 1.0, 5.0
"""How long the leader waits for a health report.

The longer limit applies while the leader is starved of processor time, and so is itself the cause of the delay.
"""

SUMMARY_SECONDS_MAX = 15.0
"""A follower forgets a summary that no leader has repeated for this long."""

LATE = "this server takes more than a second to report its health"


class PeerHealth:
    """The leader's collection of health reports, by which it finds sick servers and chooses a successor.

    On a follower, it answers the leader's requests. ``autopilot_state()`` returns the result of autopilot's last check,
    or None if there is none.
    """

    def __init__(
        self, raft: RaftLoop, own: HealthApi, pool: RpcPool, autopilot_state: Callable[[], AutopilotState | None],
        clock: Clock, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self._raft = raft
        self._reconfigured = asyncio.Event()
        self._own = own
        self._pool = pool
        self._clock = clock
        self._logger = logger
        self._reports: dict[str, HealthReport] = {}
        self._autopilot_state = autopilot_state
        self._summary: AutopilotSummary | None = None
        self._summary_until = 0.0

    def register(self, server: RpcServer) -> None:
        server.register(HAS_DISK_SPACE, self._on_has_disk_space)
        server.register(EXCHANGE_HEALTH, self._on_exchange)

    def _on_exchange(self, summary: AutopilotSummary, reply: Reply) -> None:
        self._summary, self._summary_until = summary, self._clock.monotonic() + SUMMARY_SECONDS_MAX
        send_reply(reply, self._own.report())

    def summary(self) -> AutopilotSummary | None:
        """Returns autopilot's summary of the cluster's health, at any server. None if the leader does not send it."""
        if self._raft.is_leader or not self._raft.core.leader_id:
            return self._own_summary()
        return self._summary if self._clock.monotonic() < self._summary_until else None

    def _own_summary(self) -> AutopilotSummary:
        state = self._autopilot_state()
        return AutopilotSummary() if state is None else AutopilotSummary(state.healthy, state.failure_tolerance)

    def _on_has_disk_space(self, argument: None, reply: Reply) -> None:
        send_reply(reply, not self._raft.disk_full)

    def configuration_changed(self) -> None:
        self._reconfigured.set()

    async def watch(self) -> None:
        """Keeps the reports current while this server leads, until it is cancelled."""
        changed = asyncio.Event()
        self._own.watch(changed.set)
        while True:
            self._reconfigured.clear()
            await self.refresh()
            if self._raft.is_leader:
                await self._pause()
            else:
                self._reports.clear()
                changed.clear()
                await changed.wait()

    async def _pause(self) -> None:
        """Waits for the next poll, or until the Raft configuration changes.

        So a new server is asked at once, before autopilot would promote it. A single server has nobody to poll.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(POLL_SECONDS if self._raft.core.peers else None):
                await self._reconfigured.wait()

    async def refresh(self) -> set[str]:
        """Asks the servers that are in contact for their reports, and returns the IDs of those that have replied.

        A server that replies to Raft but not to this request keeps its last report: silence is no recovery. If it had
        reported no problem and the request has hung, the server counts as behind.
        """
        in_contact = self._in_contact()
        self._reports = {id_: report for id_, report in self._reports.items() if id_ in in_contact}
        asked = [each for each in self._raft.core.configuration.servers if each.id in in_contact]
        replied = await asyncio.gather(*map(self._ask, asked))
        return {each.id for each, has_replied in zip(asked, replied, strict=True) if has_replied}

    def problems(self) -> dict[str, list[Problem]]:
        """Returns the problems of each sick server by its ID. A storage problem, the likely cause, comes first.

        A report that a server knows no leader is left out: the leader notices that sooner, as a lack of contact.
        """
        reports = {**self._reports, self._raft.core.id: self._own.report()}
        found = {
            id_: [each for each in (report.storage, report.reads) if each is not None and each.kind != NO_LEADER]
            for id_, report in reports.items()
        }
        return {id_: problems for id_, problems in found.items() if problems}

    def kinds_of(self, server_id: str) -> set[str]:
        """Returns the kinds of a server's ``problems``."""
        return {each.kind for each in self.problems().get(server_id, ())}

    def healthy_voters(self) -> list[Progress]:
        """Returns the ``successors`` that have reported no problem."""
        return [peer for peer in self.successors() if not self.kinds_of(peer.id)]

    def is_in_service(self, server_id: str) -> bool | None:
        """Returns whether another server is in service, not in quarantine. None until it has told this leader."""
        report = self._reports.get(server_id)
        if report is None or (report.reads is not None and report.reads.reason == LATE):
            return None
        return report.reads is None or report.reads.kind != OUT_OF_SERVICE

    def successors(self) -> list[Progress]:
        """Returns the other voters that could lead, even if slowly: healthy voters first, then by longest log."""
        problems, voters = self.problems(), self._raft.core.voters
        able = [
            peer
            for peer in self._in_contact().values()
            if peer.id in voters and all(each.kind in SLOWNESS for each in problems.get(peer.id, ()))
        ]
        return sorted(able, key=lambda peer: (peer.id in problems, -peer.match, -peer.last_contact))

    def successor(self) -> str | None:
        """Returns the ID of the best next leader, or None if no voter could lead; then Raft chooses."""
        return next((peer.id for peer in self.successors()), None)

    def _in_contact(self) -> dict[str, Progress]:
        core = self._raft.core
        return {id_: peer for id_, peer in core.progress().items() if core.is_in_contact(peer)}

    async def _ask(self, server: Server) -> bool:
        client, began = self._pool.client(server.address), self._clock.monotonic()
        own = self._own.report().storage
        seconds_max = STARVED_CALL_SECONDS_MAX if own is not None and own.kind == STARVED else CALL_SECONDS_MAX
        try:
            self._reports[server.id] = await client.invoke(EXCHANGE_HEALTH, self._own_summary(), seconds_max)
        except PyconsulError as error:
            self._logger.debug("a server has not reported its health", extra=pairs(id=server.id, error=error))
            if self._clock.monotonic() - began >= seconds_max / 2 and server.id in self._in_contact():
                known = self._reports.get(server.id)
                if known is None or known.problem is None:
                    self._reports[server.id] = HealthReport(Problem(BEHIND, LATE, int(self._clock.wall() * SECOND)))
            return False
        return True
