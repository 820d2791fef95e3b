"""Decides when a leader may raise the data format by itself, which ends the way back to an older version."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from pyconsul.config.sections import KeyHistory
from pyconsul.formats import LOG_FORMAT
from pyconsul.model.format_status import DELAY, HISTORY_DISABLED, NEWEST, OLDER_SERVERS, FormatStatus
from pyconsul.server.backend import ConsensusApi
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs


class FormatPolicy:
    """For one leadership. A duty asks ``may_use`` before it writes a command of a newer format than the state has.

    - ``oldest_reader``: the format that all servers read; None while gossip does not know one of them.
    - ``prepare``: writes what must precede any newer format.
    - ``is_founding``: this is the cluster's first leader, so no older version has written anything.
    """

    def __init__(
        self,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        settings: KeyHistory,
        oldest_reader: Callable[[], int | None],
        prepare: Callable[[], Awaitable[None]],
        is_founding: bool,
    ) -> None:
        self._consensus = consensus
        self._clock = clock
        self._logger = logger
        self._settings = settings
        self._oldest_reader = oldest_reader
        self._prepare = prepare
        self._founders_read: int | None = None if is_founding else 0
        """The format that all servers read when the cluster was founded. It needs no delay. None: not known yet."""
        self._upgraded_at: dict[int, float] = {}
        """Since when all servers read each format."""

    async def may_use(self, number: int) -> bool:
        """Whether the state has this format, or may get it now. Raises the errors of ``prepare``."""
        if self._consensus.store.format >= number:
            return True
        if not self._is_due(number):
            return False
        await self._prepare()
        return True

    def was_founded_with(self, number: int) -> bool:
        """Whether this leader has founded the cluster, with servers that all read this format."""
        return number <= (self._founders_read or 0)

    def status(self) -> FormatStatus:
        """The time left is a lower bound: duties ask every ten seconds, and a new leader begins the delay again."""
        current, oldest = self._consensus.store.format, self._oldest_reader()
        if current >= LOG_FORMAT:
            return FormatStatus(current, NEWEST)
        if not self._settings.enabled:
            return FormatStatus(current, HISTORY_DISABLED)
        if oldest is None or oldest <= current:
            return FormatStatus(current, OLDER_SERVERS)
        now = self._clock.monotonic()
        since = min((at for number, at in self._upgraded_at.items() if current < number <= oldest), default=now)
        is_new = self._founders_read is None or self.was_founded_with(current + 1)
        left = 0 if is_new else self._settings.upgrade_delay_seconds - (now - since)
        return FormatStatus(current, DELAY, min(oldest, LOG_FORMAT), max(0, int(left)))

    def _is_due(self, number: int) -> bool:
        """Whether the leader may begin to use this format.

        It may not while the key history is disabled, or while a server is too old or unknown to gossip. The founder of
        a cluster may at once. Any other leader waits until all servers have read the format for ``upgrade_delay`` of
        its leadership, also with an empty store, and after a restore or a recovery.
        """
        oldest = self._oldest_reader()
        if self._founders_read is None:
            self._founders_read = oldest
        if not self._settings.enabled or oldest is None or oldest < number:
            self._upgraded_at.pop(number, None)
            return False
        if self.was_founded_with(number):
            return True
        now, delay_seconds = self._clock.monotonic(), self._settings.upgrade_delay_seconds
        current = self._consensus.store.format
        if delay_seconds > 0 and not any(each > current for each in self._upgraded_at):
            self._logger.info(
                "the new data format waits for key_history.upgrade_delay: so long an older version can be put back",
                extra=pairs(seconds=round(delay_seconds), format=min(oldest, LOG_FORMAT), current_format=current),
            )
        return now - self._upgraded_at.setdefault(number, now) >= delay_seconds
