"""Anti-entropy: syncs the agent's node, services and checks to the catalog.

What to write is decided in catalog_diff.py. This module schedules the syncs and retries them.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence

from pyconsul.errors import ApplyError, CallerError, NotFoundError, PyconsulError
from pyconsul.local.catalog_diff import blocked_message, mark_differences, mark_synced, next_command, subject_of
from pyconsul.local.node_owner import has_other_id, other_owner
from pyconsul.local.state import LocalState
from pyconsul.local.sync_status import SyncStatus
from pyconsul.model.catalog import Node
from pyconsul.server.backend import ConsensusApi, ReadMode
from pyconsul.state.catalog import Catalog
from pyconsul.state.fsm.commands import Deregister, Register
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, Random
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.time_slices import in_steps
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import ACL_BLOCKED

SYNC_INTERVAL_SECONDS = 60.0
SCALE_THRESHOLD = 128
"""Above this cluster size, the sync interval and the stagger after a new server appears are scaled up."""

STAGGER_SECONDS = 3.0
RETRY, EARLY_RETRY = RetryPolicy(30.0, jitter=0.5), RetryPolicy(STAGGER_SECONDS, jitter=0.5)
NODE_SECONDS = 60.0
"""How long after the start the catalog may lack this node because the leader has not registered it yet. After that, it
is taken to be hidden from the agent's token.
"""
STEPS_MAX = 100_000
"""A bound for one round: more changes than any agent can have."""
READING = ("catalog", "")
"""The subject of a read that is refused."""


class AntiEntropy:
    """``node()`` returns the desired node record. ``due_at``: when the next full sync is due.

    ``cluster_size()``: the number of agents. ``wake`` is set when ``due_at``, or another deadline, has changed.
    ``rivals()``: host:port of other agents with this node name. ``read()`` makes a default read, and returns
    where it was made.
    """

    def __init__(
        self,
        state: LocalState,
        consensus: Callable[[], ConsensusApi],
        node: Callable[[], Node],
        clock: Clock,
        random: Random,
        logger: logging.Logger,
        wake: asyncio.Event,
    ) -> None:
        self.due_at = 0.0
        self.cluster_size: Callable[[], int] = lambda: 1
        self.rivals: Callable[[], Sequence[str]] = tuple
        self.read: Callable[[], Awaitable[ConsensusApi]] = self._read_default
        self.metrics = Metrics()
        self.status = SyncStatus()
        self._is_owner = False
        self._takes_over = False
        """The catalog's node has the ID of a former agent."""
        self._known_rivals: set[str] = set()
        self._state = state
        self._consensus = consensus
        self._node = node
        self._clock = clock
        self._random = random
        self._logger = logger
        self._wake = wake
        self._syncing = asyncio.Lock()
        self._node_logged = False
        self._node_until = clock.monotonic() + NODE_SECONDS

    def schedule_full_sync(self) -> None:
        """Schedules a full sync after a short random stagger, for example because a new server has appeared."""
        self.due_at = min(
            self.due_at, self._clock.monotonic() + self._random.uniform(0, STAGGER_SECONDS * self._scale_factor())
        )
        self._wake.set()

    async def sync_full_if_due(self) -> bool:
        """Runs a full sync if it is due. Returns False if it is not."""
        now = self._clock.monotonic()
        if now < self.due_at:
            return False
        # Set first: a change that fails in the meantime moves it earlier.
        self.due_at = now + self._interval_seconds()
        if not await self.sync_full():
            self.due_at = self._clock.monotonic() + self._retry_seconds()
        return True

    async def sync_changes(self) -> bool:
        """A partial sync: writes all pending changes to the catalog. Returns False if some must be retried."""
        self._wake.set()  # deadlines may have changed
        await self._follow_aliases()
        async with self._syncing:
            try:
                is_done = await self._write_changes()
            except PyconsulError as error:
                self._failed("failed to sync changes", error)
                is_done = False
        if is_done:
            self.status.completed(in_full=False)
        else:
            self.due_at = min(self.due_at, self._clock.monotonic() + self._retry_seconds())
        return is_done

    async def sync_full(self) -> bool:
        """A full sync: compares everything with the catalog and corrects it. Returns False if it must be retried."""
        try:
            reader = await self._read()
        except PyconsulError as error:
            self._failed("failed to sync remote state", error)
            return False
        async with self._syncing:
            if not self._decide_owner(reader.store.catalog):
                return False
            await self._follow_aliases()
            is_all = await mark_differences(self._state, self._node(), reader.store.catalog)
            self.status.compared()
        if not await self.sync_changes():
            return False
        self.status.completed(in_full=True)
        if not is_all and not self.status.is_failing:
            self.schedule_full_sync()
        if not self._node_logged:
            self._log_node(reader.store.catalog)
        return True

    def problem(self) -> str:
        """Why the agent cannot sync; empty if it can, or if that has only just begun."""
        return self.status.problem(self._clock.monotonic())

    @property
    def is_left_out(self) -> bool:
        """Whether what this agent gossips under its node name may be taken for the word of the name's owner."""
        return not self._is_owner and bool(self.status.conflict or self.rivals())

    async def _write_changes(self) -> bool:
        """Returns False if the node is another agent's. Raises PyconsulError."""
        for _ in range(STEPS_MAX):
            command = next_command(self._state, self._node())
            if command is None:
                return True
            is_settled = self._is_owner and self._known_rivals.issuperset(self.rivals())
            if not await (self._write(command) if is_settled else self._ask_for_owner()):
                return False
        return False

    async def _ask_for_owner(self) -> bool:
        """Runs before the first write, and whenever another agent begins to claim the name."""
        try:
            catalog = (await self._read()).store.catalog
        except CallerError as error:
            if not _is_denied(error):
                raise
            catalog = Store().catalog  # services may have tokens of their own, which still work
        return self._decide_owner(catalog)

    async def _read(self) -> ConsensusApi:
        """Returns the reader whose ``store`` is current. Raises PyconsulError."""
        try:
            reader = await self.read()
        except CallerError as error:
            if _is_denied(error):
                self.status.refused(READING, f"the servers refuse its agent token: {error}")
            raise
        self.status.accepted(READING)
        return reader

    async def _read_default(self) -> ConsensusApi:
        consensus = self._consensus()
        await consensus.read(ReadMode.DEFAULT)
        return consensus

    def _decide_owner(self, catalog: Catalog) -> bool:
        """Returns whether the node is this agent's. If it still has a former ID, it is written before all else."""
        node, rivals = self._node(), self.rivals()
        other = other_owner(node, catalog, rivals, self._is_owner)
        self._known_rivals = set(rivals)
        self._takes_over = has_other_id(catalog.node(node.node), node)
        if other:
            whose = f"the agent at {other}" + (", which has another node ID" if self._takes_over else "")
            self._lose_node(f"the node name {node.node} of {node.address} belongs to {whose}")
            return False
        self._state.dirty_node |= self._takes_over
        self._is_owner, self.status.conflict = True, ""
        return True

    def _lose_node(self, why: str) -> None:
        if why != self.status.conflict:
            self._logger.error("Syncing node info failed, so no service or check is synced", extra=pairs(error=why))
        self._is_owner, self.status.conflict = False, why

    async def _write(self, command: Register | Deregister) -> bool:
        """Returns False if the node is refused. Raises PyconsulError for what is worth a retry."""
        subject = subject_of(command)
        try:
            await self._consensus().write(command)
        except PyconsulError as error:
            if isinstance(command, Deregister) and isinstance(error, NotFoundError):
                self.status.accepted(subject)  # it was removed with its service, or never existed
            elif not (isinstance(error, ApplyError) or _is_denied(error)):
                raise
            elif subject[0] == "node" and (self._takes_over or isinstance(error, ApplyError)):
                self._lose_node(str(error))
                return False
            else:
                self._refused(command, error)
        else:
            self._takes_over &= subject[0] != "node"
            self.status.accepted(subject)
            self._log(command)
        mark_synced(self._state, command, self._node())
        return True

    def _refused(self, command: Register | Deregister, error: PyconsulError) -> None:
        """The change is retried after the next full sync: it must not block the others."""
        kind, id_ = subject = subject_of(command)
        action = "deregistration" if isinstance(command, Deregister) else "registration"
        if _is_denied(error):
            self.metrics.count(ACL_BLOCKED[kind, action]).total += 1
        text = blocked_message(command) if _is_denied(error) else "The catalog refuses a change"
        self._logger.warning(text, extra=pairs(error=error))
        self.status.refused(subject, f"the servers refuse the {action} of {kind} {id_}: {error}")

    def _failed(self, text: str, error: PyconsulError) -> None:
        self._logger.error(text, extra=pairs(error=error))
        self.status.failed(str(error), self._clock.monotonic())

    async def _follow_aliases(self) -> None:
        async for _ in in_steps(self._state.follow_aliases(self._clock.monotonic())):
            pass

    def _log_node(self, catalog: Catalog) -> None:
        """Logs once that the catalog has this node. The leader registers it as soon as gossip knows it."""
        if catalog.node(self._node().node) is None:
            if self._clock.monotonic() < self._node_until:
                self.schedule_full_sync()
            return
        self._node_logged = True
        self._logger.info("Synced node info")

    def _log(self, command: Register | Deregister) -> None:
        """Logs what was written to the catalog."""
        if isinstance(command, Deregister):
            kind, name = subject_of(command)
            self._logger.info(f"Deregistered {kind}", extra=pairs(**{kind: name}))
            return
        if not command.skip_node_update:
            self._node_logged = True
            self._logger.info("Synced node info")
        for check in command.checks:
            self._logger.info("Synced check", extra=pairs(check=check.check_id))
        if command.service is not None and not (command.checks and command.service.id == command.checks[0].service_id):
            self._logger.info("Synced service", extra=pairs(service=command.service.id))

    def _interval_seconds(self) -> float:
        return self._scale_factor() * SYNC_INTERVAL_SECONDS * (1 + self._random.random())

    def _scale_factor(self) -> int:
        return math.ceil(math.log2(max(1, self.cluster_size() / SCALE_THRESHOLD))) + 1

    def _retry_seconds(self) -> float:
        # After a start with another ID or address, the leader is about to register the node anew.
        is_early = self.status.conflict and self._clock.monotonic() < self._node_until
        return (EARLY_RETRY if is_early else RETRY).delay(random=self._random)


def _is_denied(error: PyconsulError) -> bool:
    return isinstance(error, CallerError) and error.status == 403
