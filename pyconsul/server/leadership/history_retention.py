"""The leader's duties for the key history: enables it, enforces its retention limits, and drops it when disabled."""

import logging

from pyconsul.config.sections import KeyHistory
from pyconsul.formats import FORMAT_3, FORMAT_4
from pyconsul.model.history import Gap
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.format_policy import FormatPolicy
from pyconsul.server.leadership.history_expiry import HistoryExpiry
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.fsm.commands import HistoryExclude, HistoryKeep, HistoryTrim
from pyconsul.state.history.limits import excess
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

CHECK_SECONDS = 10.0
"""How often the leader checks the key history. Between two checks, the history may exceed its size limit."""
TRIMS_MAX = 64
"""The most trims for size in one check. A trim of a key prefix drops up to half of that prefix's history."""


class HistoryRetention:
    """The task that applies the leader's ``key_history`` settings to the replicated history, for one leadership."""

    def __init__(
        self, consensus: ConsensusApi, clock: Clock, logger: logging.Logger, settings: KeyHistory, formats: FormatPolicy
    ) -> None:
        self._consensus = consensus
        self._clock = clock
        self._logger = logger
        self._settings = settings
        self._excluded = tuple(sorted({prefix.encode() for prefix in settings.exclude_prefixes}))
        self._formats = formats
        self._expiry = HistoryExpiry(clock, logger, settings.max_age_seconds)

    async def lead(self) -> None:
        """Calls ``check`` every ``CHECK_SECONDS``, until it is cancelled."""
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
            is_upgraded = store.format < FORMAT_4 and await self._formats.may_use(FORMAT_4)
            if is_upgraded or store.history.excluded != self._excluded:
                await self._exclude()
            await self._enforce_limits()

    def _now_ms(self) -> int:
        return int(self._clock.wall() * 1000)

    async def _begin(self) -> None:
        may_use_fourth = await self._formats.may_use(FORMAT_4)
        if may_use_fourth or await self._formats.may_use(FORMAT_3):
            if may_use_fourth or self._excluded:
                await self._consensus.write(HistoryExclude(list(self._excluded), self._now_ms()))
            else:
                await self._consensus.write(HistoryKeep(True, 0, self._now_ms()))
            self._logger.info("the history of keys begins")

    async def _exclude(self) -> None:
        """Writes the setting ``exclude_prefixes`` to the replicated state."""
        changes = self._consensus.store.history.excluded != self._excluded
        await self._consensus.write(HistoryExclude(list(self._excluded), self._now_ms()))
        if changes:
            prefixes = list(self._settings.exclude_prefixes)
            self._logger.info("key_history.exclude_prefixes has changed", extra=pairs(prefixes=prefixes))

    async def _enforce_limits(self) -> None:
        settings, consensus = self._settings, self._consensus
        if old := self._expiry.due(consensus.store):
            await self._drop(old)
        if consensus.store.history.size > settings.max_bytes:
            for _ in range(TRIMS_MAX):
                store = consensus.store
                found = excess(store.history, settings.max_bytes * 9 // 10, by_prefix=store.format >= FORMAT_4)
                if found is None:
                    break
                await self._drop(found)

    async def _drop(self, gap: Gap) -> None:
        await self._consensus.write(
            HistoryTrim(gap.prefix, gap.up_to, gap.at) if gap.prefix else HistoryKeep(True, gap.up_to, gap.at)
        )
        self._logger.debug("the oldest changes of keys are dropped", extra=pairs(prefix=gap.prefix, index=gap.up_to))
