"""Restores the agent's services and checks after a restart, and decides which stored statuses can still be trusted.

See "What survives a restart" in docs/design/agent-services.md.
"""

import logging
from collections.abc import Callable
from functools import partial

import msgspec

from pyconsul.errors import CallerError
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import LocalCheck
from pyconsul.local.last_run import Downtime, LastRun
from pyconsul.local.lost_checks import kind_of, stand_ins
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.saved import SavedCheck, SavedReport
from pyconsul.local.state import LocalState
from pyconsul.model.catalog import CRITICAL
from pyconsul.storage.file_queue import run_in_file_queue
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import errors_logged
from pyconsul.system.time_slices import in_steps

LOST_REPORT = "The last update was lost: its file was damaged"


class RestoredChecks:
    """The checks and TTL updates of the agent's previous run, from loading them until each is restored or dropped.

    A stored check may belong to a service from a configuration file, so restoring takes three steps:

    1. ``load`` restores the stored services, their checks, and the node's checks. All other checks are pending.
    2. Once the configured services exist, ``restore_pending`` restores their checks, and ``drop_stale`` forgets the
       rest. Only checks whose service had a damaged file stay pending, until that service is registered again.
    3. When the checks begin to run, ``needs_early_run`` and ``was_healthy`` say how each one begins.

    If ``files`` is None, nothing was stored.
    """

    def __init__(
        self, state: LocalState, files: LocalFiles | None, scripts_enabled: bool, clock: Clock, logger: logging.Logger
    ) -> None:
        self.is_starting = True
        """True until the agent starts its checks. Damaged files of checks count only until then, not at a reload."""
        self._state = state
        self._files = files
        self._scripts_enabled = scripts_enabled
        self._clock = clock
        self._logger = logger
        self._downtime = Downtime.UNKNOWN
        """How long the agent was down. It is set before the first check is restored, and does not change later."""
        self._pending_checks: list[SavedCheck] = []
        """The stored checks that wait for their service to exist. After ``drop_stale``, all of them are critical."""
        self._reports: dict[str, SavedReport] = {}
        """The TTL updates from before the restart, by check ID. It is empty after ``drop_stale``."""
        self._kept_healthy: set[str] = set()
        """The IDs of the checks that were restored as passing or warning."""
        self._outdated: list[LocalCheck] = []
        """The checks that were restored as critical although their files say passing or warning. It is empty unless
        the agent had left the cluster, or its host has rebooted.
        """

    async def load(self, last_run: LastRun | None, had_left: bool) -> None:
        """Determines how long the agent was down, and loads its stored services and checks. Raises StorageError."""
        if self._files is None:
            return
        if had_left:
            self._downtime = Downtime.LEAVE_OR_REBOOT
        elif last_run is not None:
            # This value stays if the last run's record is damaged, which probably means a power cut.
            self._downtime = Downtime.LONG
            with errors_logged(self._logger, "failed to read how the last run has ended"):
                self._downtime = await run_in_file_queue(last_run.downtime)
        services, self._pending_checks = await run_in_file_queue(self._files.load)
        self._state.secrets.update(await run_in_file_queue(self._files.load_secrets))
        self._reports = await run_in_file_queue(self._files.load_reports)
        async for path, why in in_steps(self._files.damaged.items()):
            self._logger.error("Skipping a damaged file", extra=pairs(file=path, error=why))
        with errors_logged(self._logger, "failed to record the services of checks"):
            await run_in_file_queue(partial(self._files.update_owners, self._pending_checks))
        now = self._clock.monotonic()
        async for service in in_steps(services):
            self._state.add_service(msgspec.structs.replace(service, node=self._state.node), (), now)
        await self.restore_pending(now)
        self._state.forget_changes()  # The first full sync will find out what the catalog lacks.

    async def restore_pending(self, now: float) -> None:
        """Restores the persisted checks whose service exists. The others stay pending."""
        stored, self._pending_checks = self._pending_checks, []
        async for saved in in_steps(stored):
            definition = saved.definition
            if definition.service_id and definition.service_id not in self._state.services:
                self._pending_checks.append(saved)
            else:
                self._restore_check(saved, now)

    def _restore_check(self, saved: SavedCheck, now: float) -> None:
        """Adds a stored check to the state, with its stored status if that still holds, and otherwise as critical."""
        try:
            must_be_runnable(saved.definition, self._scripts_enabled)
        except CallerError as error:
            self._logger.warning("Failed to restore check", extra=pairs(check=saved.id, error=error))
            return
        check = self._state.add_check(saved.definition, now, saved.kind)
        is_outdated = self._downtime is Downtime.LEAVE_OR_REBOOT and saved.status != CRITICAL
        self._state.restore_status(check, *((CRITICAL, "") if is_outdated else (saved.status, saved.output)))
        if not self.restore_report(check) and check.record.status != CRITICAL:
            self._state.restore_status(check, CRITICAL, "")
        if check.record.status != CRITICAL:
            self._kept_healthy.add(saved.id)
        elif is_outdated:
            self._outdated.append(check)

    def restore_report(self, check: LocalCheck) -> bool:
        """Restores the last update of a TTL check, whose TTL begins anew. Returns False if the update has expired."""
        report = self._reports.get(check.record.check_id)
        if not check.definition.ttl_ns:
            return True
        if report is None:
            if self.is_starting and self._files is not None and self._files.has_lost_report(check.record.check_id):
                self._state.restore_status(check, CRITICAL, LOST_REPORT)
            return True
        if report.until <= self._clock.wall():
            return False
        self._state.restore_status(check, report.status, report.output)
        return True

    async def add_stand_ins(self, now: float) -> list[str]:
        """Adds critical checks in place of those whose files are damaged, and returns their IDs.

        It does so only at the agent's start, not at a reload.
        """
        added = []
        if self.is_starting and self._files is not None and (damaged := self._files.damaged_checks()):
            made = await run_in_file_queue(partial(stand_ins, damaged, list(self._state.services)))
            async for definition in in_steps(made):
                check = self._state.add_check(definition, now, kind_of(definition))
                self._state.restore_status(check, CRITICAL, definition.notes)
                added.append(definition.check_id)
        return added

    def drop_stale(self) -> set[str]:
        """Forgets the loaded TTL updates, and the stored checks whose service is gone.

        Checks of a service whose file was damaged are kept, as critical. Returns the IDs of the checks that no longer
        exist, so that their files can be removed.
        """
        stale = {*self._reports, *(saved.id for saved in self._pending_checks)}
        self._reports = {}
        self._pending_checks = [
            msgspec.structs.replace(saved, status=CRITICAL, output="")
            for saved in self._pending_checks
            if self._files is not None and self._files.has_lost_service(saved.definition.service_id)
        ]
        return stale - self._state.checks.keys() - {saved.id for saved in self._pending_checks}

    def restore_for_lost_service(self, service_id: str, now: float) -> None:
        """Restores the stored checks of a service whose file was damaged, and which has been registered again."""
        for saved in [each for each in self._pending_checks if each.definition.service_id == service_id]:
            self._pending_checks.remove(saved)
            if saved.id not in self._state.checks:
                self._restore_check(saved, now)

    def needs_early_run(self, check: LocalCheck) -> bool:
        """Returns whether a check runs right at the agent's start, because it is critical or its status is old.

        A healthy ``status`` in a configuration file gives the service time to start, so it causes no early run.
        """
        is_long = self._downtime in (Downtime.LONG, Downtime.LEAVE_OR_REBOOT)
        return check.record.status == CRITICAL or (is_long and check.record.check_id in self._kept_healthy)

    def was_healthy(self, check_id: str) -> bool:
        """Returns whether a check has kept the status passing or warning across a brief restart of the agent."""
        return self._downtime is Downtime.BRIEF and check_id in self._kept_healthy

    async def save_outdated(self, save: Callable[[LocalCheck], None]) -> None:
        """Calls ``save`` for each check that lost its healthy status in a leave or reboot, and is still critical.

        Otherwise the next quick restart would bring back the healthy status from the check's file.
        """
        async for check in in_steps(self._outdated):
            if check.record.status == CRITICAL and self._state.checks.get(check.record.check_id) is check:
                save(check)
        self._outdated = []
