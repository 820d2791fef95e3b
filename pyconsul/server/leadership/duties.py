"""What a server does only while it leads: it ends sessions, keeps catalog and Raft configuration up to date, renews
certificates, and writes what a new cluster needs.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from pyconsul.errors import PyconsulError
from pyconsul.model.autopilot import AutopilotState
from pyconsul.model.replication import ReplicationStatus
from pyconsul.server.authority import CertificateAuthority
from pyconsul.server.bootstrap_work import BootstrapWork
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus import Consensus
from pyconsul.server.leadership.access_work import AccessWork
from pyconsul.server.leadership.expiry import Expiry
from pyconsul.server.leadership.first_entries import write_first_entries
from pyconsul.server.leadership.history_work import HistoryWork
from pyconsul.server.leadership.leader_loop import LeaderLoop
from pyconsul.server.leadership.patience import Patience
from pyconsul.server.leadership.reconcile import MemberView
from pyconsul.server.membership import Membership
from pyconsul.server.secondary.own_data import keeps_own_data, primary_of
from pyconsul.server.secondary.own_data_work import examine_own_data, record_secondary
from pyconsul.server.secondary.work import SecondaryWork
from pyconsul.state.effects import Effect, StateReplaced
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks


class LeaderDuties:
    """The duties of a leader. ``begin`` is called when this server leads and has caught up, ``end`` afterwards."""

    def __init__(
        self,
        config: ServerConfig,
        consensus: Consensus,
        expiry: Expiry,
        authority: CertificateAuthority,
        bootstrap: BootstrapWork,
        membership: Callable[[], Membership | None],
        clock: Clock,
        tasks: Tasks,
        logger: logging.Logger,
    ) -> None:
        self._config = config
        self._consensus = consensus
        self._expiry = expiry
        self._authority = authority
        self._bootstrap = bootstrap
        self._membership = membership
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._loop: LeaderLoop | None = None
        self._running: list[asyncio.Task[None]] = []
        self.replication: SecondaryWork | None = None
        """None unless the configuration names another datacenter as the primary."""
        self._begun_as: SecondaryWork | None = None

    @property
    def secondary(self) -> SecondaryWork | None:
        """None where this datacenter is its own primary."""
        return self.replication if primary_of(self._config, self._consensus.store) else None

    @property
    def since(self) -> float | None:
        """When this server became the leader; None while it has no duties."""
        return self._loop.since if self._loop is not None else None

    @property
    def sessions_with_ttl(self) -> int:
        """How many sessions this leader ends when they are not renewed."""
        return len(self._expiry.timers)

    def autopilot_state(self) -> AutopilotState | None:
        """What autopilot knows of the servers; None if this one is not the leader."""
        return self._loop.autopilot.state if self._loop is not None else None

    def replication_status(self) -> ReplicationStatus | None:
        return self.secondary.status() if self.secondary is not None else None

    def observe(self, effects: Sequence[Effect]) -> None:
        """Entries were applied. Where the whole state was replaced, all duties begin anew."""
        self._expiry.observe(effects)
        for effect in effects:
            if isinstance(effect, StateReplaced):
                if effect.before.authority.current is not None:
                    self._authority.at_once = True  # others hold certificates, and wait for new ones
                self._begin_anew()

    def restart_if_primary_changed(self) -> None:
        """Entries were applied. Where the datacenter has become a secondary one, or its own primary, so do duties."""
        if self.replication is not None and self._loop is not None and self.secondary is not self._begun_as:
            self._begin_anew()

    def _begin_anew(self) -> None:
        since = self.since
        self.end()
        if since is not None:
            self.begin(since)

    def begin(self, since: float | None = None) -> None:
        """Starts all duties. ``since``: when this server became the leader, unless it is now."""
        config, consensus, logger = self._config, self._consensus, self._logger
        logger.info("cluster leadership acquired")
        logger.info("New leader elected", extra=pairs(payload=config.node_name))
        self._expiry.start()
        consensus.holding.wake()  # requests for locks waited for this
        self._loop = LeaderLoop(
            config, consensus.raft, self._clock, logger, self._membership, consensus.write, self._bootstrap.may_join,
            consensus.readers.format_of, since,
        )  # fmt: skip
        secondary = self._begun_as = self.secondary
        keeps = keeps_own_data(config, consensus.store)
        work = [self._loop.run()]
        if config.authority is not None:
            work.append(self._authority.lead())
        if secondary is not None:
            work.append(self._replicate(secondary))
        else:
            work.append(write_first_entries(consensus, config.first_entries, logger))
        if keeps and self.replication is not None:
            work.append(examine_own_data(consensus, self.replication, self._authority, logger))
        if config.initial_management is not None:
            access = AccessWork(
                consensus, self._clock, logger.getChild("acl"), config.initial_management, secondary is not None
            )
            work.append(self._lead_own_access(access) if keeps else access.lead())
        # The history raises the format. From then on, only a root certificate tells that the data is its own.
        history = HistoryWork(
            consensus, self._clock, logger, config.key_history, consensus.readers.oldest,
            self._authority.begin if keeps else None,
        )  # fmt: skip
        work.append(history.lead())
        self._running = [self._tasks.start(each) for each in work]

    async def _replicate(self, secondary: SecondaryWork) -> None:
        await record_secondary(self._consensus, self._logger)
        self._running += map(self._tasks.start, secondary.duties())

    async def _lead_own_access(self, access: AccessWork) -> None:
        """The anonymous token comes first: policies without it look like those of a secondary datacenter."""
        patience = Patience(self._logger, "the duties for access control wait")
        while True:
            try:
                await access.make_anonymous_token()
                break
            except PyconsulError as error:
                await patience.wait(error)
        await access.lead()

    def end(self) -> None:
        self._expiry.stop()
        self._loop = None
        for each in self._running:
            each.cancel()
        self._running = []

    def members_changed(self, names: Iterable[str] | None) -> None:
        """Brings the catalog up to date. ``names``: the members of the LAN pool concerned; None: check all."""
        if self._loop is not None:
            self._loop.reconcile_soon(names)

    def members_reaped(self, members: Sequence[MemberView]) -> None:
        """Gossip has forgotten these members."""
        if self._loop is not None:
            self._tasks.start(self._loop.members_reaped(members))
