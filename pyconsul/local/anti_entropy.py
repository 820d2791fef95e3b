"""Anti-entropy: syncs the agent's node, services and checks to the catalog.

What to write is decided in catalog_diff.py. This module schedules the syncs and retries them.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable

from pyconsul.errors import ApplyError, CallerError, PyconsulError
from pyconsul.local.catalog_diff import blocked_message, mark_differences, mark_synced, next_command
from pyconsul.local.state import LocalState
from pyconsul.model.catalog import Node
from pyconsul.server.backend import ConsensusApi, ReadMode
from pyconsul.state.fsm.commands import Deregister, Register
from pyconsul.system.clock import Clock, Random
from pyconsul.system.log import pairs
from pyconsul.system.tasks import in_steps

SYNC_INTERVAL_SECONDS = 60.0
SCALE_THRESHOLD = 128
"""Above this cluster size, the sync interval and the stagger after a new server appears are scaled up."""

RETRY_SECONDS = 15.0
STAGGER_SECONDS = 3.0
NODE_SECONDS = 60.0
"""How long after the start the catalog may lack this node because the leader has not registered it yet. After that, it
is taken to be hidden from the agent's token.
"""
STEPS_MAX = 100_000
"""A bound for one round: more changes than any agent can have."""


class AntiEntropy:
    """``node()`` returns the desired node record. ``due_at``: when the next full sync is due.

    ``cluster_size()``: the number of agents. ``wake`` is set when ``due_at``, or another deadline, has changed.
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
            consensus = self._consensus()
            for _ in range(STEPS_MAX):
                command = next_command(self._state, self._node())
                if command is None:
                    return True
                try:
                    await consensus.write(command)
                except PyconsulError as error:
                    if isinstance(command, Deregister) and str(error).startswith("Unknown "):
                        mark_synced(
                            self._state, command, self._node()
                        )  # it was removed with its service, or never existed
                        continue
                    if isinstance(error, ApplyError) or (isinstance(error, CallerError) and error.status == 403):
                        # Retried after the next full sync: it must not block the other changes.
                        what = (
                            "The catalog refuses a change"
                            if isinstance(error, ApplyError)
                            else blocked_message(command)
                        )
                        self._logger.warning(what, extra=pairs(error=error))
                        mark_synced(self._state, command, self._node())
                        continue
                    self._logger.error("failed to sync changes", extra=pairs(error=error))
                    retry = self._clock.monotonic() + self._retry_seconds()
                    self.due_at = min(self.due_at, retry)
                    return False
                mark_synced(self._state, command, self._node())
                self._log(command)
        return False

    async def sync_full(self) -> bool:
        """A full sync: compares everything with the catalog and corrects it. Returns False if it must be retried."""
        try:
            await self._consensus().read(ReadMode.DEFAULT)
        except PyconsulError as error:
            self._logger.error("failed to sync remote state", extra=pairs(error=error))
            return False
        async with self._syncing:
            await self._follow_aliases()
            await mark_differences(self._state, self._node(), self._consensus().store.catalog)
        complete = await self.sync_changes()
        if complete and not self._node_logged:
            self._log_node()
        return complete

    async def _follow_aliases(self) -> None:
        async for _ in in_steps(self._state.follow_aliases(self._clock.monotonic())):
            pass

    def _log_node(self) -> None:
        """Logs once that the catalog has this node. The leader registers it as soon as gossip knows it."""
        if self._consensus().store.catalog.node(self._node().node) is None:
            if self._clock.monotonic() < self._node_until:
                self.schedule_full_sync()
            return
        self._node_logged = True
        self._logger.info("Synced node info")

    def _log(self, command: Register | Deregister) -> None:
        """Logs what was written to the catalog."""
        if isinstance(command, Deregister):
            kind, name = ("service", command.service_id) if command.service_id else ("check", command.check_id)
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
        return RETRY_SECONDS * (1 + self._random.random())
