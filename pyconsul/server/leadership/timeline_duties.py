"""Sets a cluster's timeline ID (state/changes/timeline.py): the first, and a new one after a recovery.

A recovery here means a restart with ``peers.json``.
"""

from __future__ import annotations

import asyncio
import logging

from pyconsul.errors import PyconsulError
from pyconsul.formats import FORMAT_5
from pyconsul.server.backend import ConsensusApi, ReadMode
from pyconsul.server.leadership.format_policy import FormatPolicy
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.changes.timeline import RECOVERED
from pyconsul.state.fsm.commands import TimelineSet
from pyconsul.system.clock import random_uuid

CHECK_SECONDS = 10.0
WAITS = "the timeline of the cluster waits"


async def begin_timeline(consensus: ConsensusApi, formats: FormatPolicy) -> None:
    """Sets a timeline ID if there is none and the format policy allows it. This raises the cluster to data format 5.

    The other features of format 5 do not raise the format themselves: they only check ``store.format``.
    """
    if not consensus.store.timeline.is_set and await formats.may_use(FORMAT_5):
        await consensus.write(TimelineSet(random_uuid(), inherits=not formats.was_founded_with(FORMAT_5)))


async def lead_timeline(consensus: ConsensusApi, formats: FormatPolicy, logger: logging.Logger) -> None:
    """Calls ``begin_timeline`` every ``CHECK_SECONDS`` at the leader, until it is cancelled."""
    await Retry(logger, WAITS).repeat(lambda: begin_timeline(consensus, formats), CHECK_SECONDS)


async def finish_recovery(consensus: ConsensusApi, logger: logging.Logger) -> None:
    """Sets a new timeline ID after this server's recovery with ``peers.json``, unless the leader sets one first.

    Every server runs this at its start, because a leader that had no ``peers.json`` itself does not renew the timeline.
    """
    retry = Retry(logger, WAITS)
    while consensus.store.timeline.id == RECOVERED:
        await asyncio.sleep(CHECK_SECONDS)
        try:
            await consensus.read(ReadMode.CONSISTENT)
            if consensus.store.timeline.id == RECOVERED:
                await consensus.write(TimelineSet(random_uuid(), inherits=False))
        except PyconsulError as error:
            await retry.wait(error)
