"""The leader's duties for the key history: enables it, enforces its retention limits, and drops it when disabled."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from pyconsul.config.sections import KeyHistory
from pyconsul.errors import NotYetError
from pyconsul.formats import FOURTH, THIRD
from pyconsul.model.catalog import CONSUL_SERVICE
from pyconsul.model.history import Gap
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.fsm.commands import HistoryExclude, HistoryForget, HistoryKeep, HistoryTrim
from pyconsul.state.history_limits import excess, expired
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

CHECK_SECONDS = 10.0
"""Between two checks, the history may exceed its size limit."""
STEP_SECONDS_MAX = 3600
"""The granularity of the age limit is a tenth of it, and at most this."""
TRIMS_MAX = 64
"""Per check. Each takes up to half of what one prefix has."""


def _is_empty(store: Store) -> bool:
    """Whether neither keys nor services were ever stored, but those of the servers themselves."""
    return not store.kv.stored_index and set(store.catalog.service_names()) <= {CONSUL_SERVICE}


class HistoryRetention:
    """``oldest_reader``: the data format that all servers read. ``before``: writes what must precede the history.

    ``is_founding``: this is the cluster's first leader, so no older version has written anything.
    """

    def __init__(
        self,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        settings: KeyHistory,
        oldest_reader: Callable[[], int],
        before: Callable[[], Awaitable[None]] | None = None,
        is_founding: bool = False,
    ) -> None:
        self._consensus = consensus
        self._clock = clock
        self._logger = logger
        self._settings = settings
        self._excluded = tuple(sorted({prefix.encode() for prefix in settings.exclude_prefixes}))
        self._oldest_reader = oldest_reader
        self._before = before
        self._upgraded_at: dict[int, float] = {}
        """Since when all servers read each format."""
        self._has_warned = False
        self._is_new = not consensus.store.history.on and (is_founding or _is_empty(consensus.store))
        """Evaluated once: servers and their services register soon after the election, and the cluster is still new."""

    async def lead(self) -> None:
        """Runs until it is cancelled."""
        await Retry(self._logger, "the history of keys waits").repeat(self.check, CHECK_SECONDS)

    async def check(self) -> None:
        store = self._consensus.store
        if not self._settings.enabled:
            if store.history.on:
                await self._consensus.write(HistoryKeep(False))
                self._logger.info("the history of keys is switched off and dropped")
        elif not store.history.on:
            await self._begin()
        else:
            if store.history.excluded != self._excluded or (store.format < FOURTH and self._may_use(FOURTH)):
                await self._exclude()
            await self._enforce_limits()

    def _now_ms(self) -> int:
        return int(self._clock.wall() * 1000)

    async def _begin(self) -> None:
        may_use_fourth = self._may_use(FOURTH)
        if self._may_use(THIRD):
            if self._before is not None:
                await self._before()
            if may_use_fourth or self._excluded:
                await self._consensus.write(HistoryExclude(list(self._excluded), self._now_ms()))
            else:
                await self._consensus.write(HistoryKeep(True, 0, self._now_ms()))
            self._logger.info("the history of keys begins")

    async def _exclude(self) -> None:
        changes = self._consensus.store.history.excluded != self._excluded
        try:
            await self._consensus.write(HistoryExclude(list(self._excluded), self._now_ms()))
        except NotYetError as error:
            if changes and not self._has_warned:
                self._has_warned = True
                self._logger.warning(
                    "key_history.exclude_prefixes: these keys are recorded, and forgotten every ten seconds",
                    extra=pairs(until=error),
                )
            for prefix in self._excluded:
                await self._consensus.write(HistoryForget(prefix, True))
        else:
            if changes:
                self._logger.info(
                    "key_history.exclude_prefixes has changed",
                    extra=pairs(prefixes=list(self._settings.exclude_prefixes)),
                )

    async def _enforce_limits(self) -> None:
        settings, consensus = self._settings, self._consensus
        step_s = max(1.0, min(STEP_SECONDS_MAX, settings.max_age_seconds / 10))
        oldest_s = (self._clock.wall() - settings.max_age_seconds) // step_s * step_s
        if old := expired(consensus.store.history, int(oldest_s * 1000)):
            await self._drop(old)
        if consensus.store.history.size > settings.max_bytes:
            for _ in range(TRIMS_MAX):
                store = consensus.store
                found = excess(store.history, settings.max_bytes * 9 // 10, by_prefix=store.format >= FOURTH)
                if found is None:
                    break
                await self._drop(found)

    async def _drop(self, gap: Gap) -> None:
        await self._consensus.write(
            HistoryTrim(gap.prefix, gap.up_to, gap.at) if gap.prefix else HistoryKeep(True, gap.up_to, gap.at)
        )
        self._logger.debug("the oldest changes of keys are dropped", extra=pairs(prefix=gap.prefix, index=gap.up_to))

    def _may_use(self, number: int) -> bool:
        """Whether no version with an older data format can have written the data, or need it for a rollback."""
        if self._consensus.store.format >= number:
            return True
        if self._oldest_reader() < number:
            self._upgraded_at.pop(number, None)
            return False
        if self._is_new:
            return True
        now, delay_s = self._clock.monotonic(), self._settings.upgrade_delay_seconds
        if not self._upgraded_at and delay_s > 0:
            self._logger.info(
                "the history of keys waits for key_history.upgrade_delay: so long an older version can be put back",
                extra=pairs(seconds=round(delay_s), format=number),
            )
        return now - self._upgraded_at.setdefault(number, now) >= delay_s
