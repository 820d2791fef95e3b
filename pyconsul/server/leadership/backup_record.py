"""The leader's duty to record the time of the last backup in the KV store (state/last_backup.py).

The snapshot agent cannot write the record itself: its token may allow no key other than its lock.
"""

import logging

import msgspec

from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.fsm.commands import KVSet
from pyconsul.state.last_backup import KEY, next_record
from pyconsul.system.clock import Clock

CHECK_SECONDS = 1.0


async def record_backups(consensus: ConsensusApi, clock: Clock, logger: logging.Logger) -> None:
    """Copies the backup time that snapshot agents report in the catalog to the KV store, until it is cancelled."""

    async def record() -> None:
        if (found := next_record(consensus.store, clock.wall())) is not None:
            await consensus.write(KVSet(KEY, msgspec.json.encode(found)))

    await Retry(logger, "the time of the last backup is not recorded yet").repeat(record, CHECK_SECONDS)
