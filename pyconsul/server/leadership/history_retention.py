"""The leader's duties for the key history: enables it, enforces its retention limits, and drops it when disabled."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from pyconsul.config.sections import KeyHistory
from pyconsul.formats import THIRD
from pyconsul.model.catalog import CONSUL_SERVICE
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.fsm.commands import HistoryKeep
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

CHECK_SECONDS = 10.0
"""Between two checks, the history may exceed its size limit."""
STEP_SECONDS = 3600
"""The granularity of the age limit."""


def _is_empty(store: Store) -> bool:
    """Whether neither keys nor services were ever stored, but those of the servers themselves."""
    return not store.kv.stored_index and set(store.catalog.service_names()) <= {CONSUL_SERVICE}


class HistoryRetention:
    """``oldest_reader``: the data format that all servers read. ``before``: writes what must precede the history."""

    def __init__(
        self,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        settings: KeyHistory,
        oldest_reader: Callable[[], int],
        before: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._consensus = consensus
        self._clock = clock
        self._logger = logger
        self._settings = settings
        self._oldest_reader = oldest_reader
        self._before = before
        self._upgraded_at: float | None = None
        self._is_new = _is_empty(consensus.store)
        """Evaluated once: servers and their services register soon after the election, and the cluster is still new."""

    async def lead(self) -> None:
        """Runs until it is cancelled."""
        await Retry(self._logger, "the history of keys waits").repeat(self.check, CHECK_SECONDS)

    async def check(self) -> None:
        history, now = self._consensus.store.history, self._clock.wall()
        settings = self._settings
        if not settings.enabled:
            if history.on:
                await self._consensus.write(HistoryKeep(False))
                self._logger.info("the history of keys is switched off and dropped")
        elif not history.on:
            if self._may_begin():
                if self._before is not None:
                    await self._before()
                await self._consensus.write(HistoryKeep(True, 0, int(now * 1000)))
                self._logger.info("the history of keys begins")
        else:
            oldest_s = (now - settings.max_age_seconds) // STEP_SECONDS * STEP_SECONDS
            up_to, at = history.excess(settings.max_bytes, int(oldest_s * 1000))
            if up_to:
                await self._consensus.write(HistoryKeep(True, up_to, at))
                self._logger.debug("the oldest changes of keys are dropped", extra=pairs(index=up_to))

    def _may_begin(self) -> bool:
        """Whether no older version can have written the data, or need it for a rollback."""
        if self._is_new or self._consensus.store.format >= THIRD:
            return True
        now, delay_s = self._clock.monotonic(), self._settings.upgrade_delay_seconds
        if self._oldest_reader() < THIRD:
            self._upgraded_at = None
            return False
        if self._upgraded_at is None:
            self._upgraded_at = now
            if delay_s > 0:
                self._logger.info(
                    "the history of keys waits for key_history.upgrade_delay: so long an older version can be put back",
                    extra=pairs(seconds=round(delay_s)),
                )
        return now - self._upgraded_at >= delay_s
