"""Records permanently whether this datacenter is a secondary or keeps its own data, as ``state/own_data.py`` decides.

The leader does so with commands that exist anyway. A secondary datacenter writes ``FormatSet``: as the first command of
a new cluster, and always before it replicates. A datacenter that keeps its own data creates a CA root: before
``FormatPolicy`` allows a newer format, when the primary turns out to have other data, and for a restored snapshot with
another ACL bootstrap.
"""

from __future__ import annotations

import logging

from pyconsul.errors import PyconsulError
from pyconsul.formats import FORMAT_3, RELEASES
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import NORMAL
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.connect.ca import CertificateAuthority
from pyconsul.server.leadership.retry import Retry
from pyconsul.server.secondary.replication import SecondaryReplication
from pyconsul.server.secondary.replicator import RETRY
from pyconsul.state.fsm.commands import FormatSet
from pyconsul.system.log import pairs

SECONDARY = FormatSet(FORMAT_3, RELEASES[FORMAT_3])
"""The command that marks the state as a secondary datacenter's.

A secondary's data has at least format 3, the format of the first release with replication.
"""


def is_founding(core: Raft) -> bool:
    """Returns whether this leader founds the cluster: no earlier leader has written a command."""
    log = core.log
    return log.snapshot is None and not any(each.kind == NORMAL and each.term < core.term for each in log.entries)


async def record_secondary(consensus: ConsensusApi, logger: logging.Logger) -> None:
    """Marks the state as a secondary datacenter's, retrying until that succeeds. Call this before any replication."""
    retry = Retry(logger, "replication from the primary datacenter waits")
    while consensus.store.format < FORMAT_3:
        try:
            await consensus.write(SECONDARY)
        except PyconsulError as error:
            await retry.wait(error)


async def examine_own_data(
    consensus: ConsensusApi, work: SecondaryReplication, ca: CertificateAuthority, logger: logging.Logger
) -> None:
    """Checks whether local data from before format 3 is only a replica of the primary's data, and records the result.

    The check is needed because version 0.2.0 replicated without raising the format. A replica is marked as a
    secondary's. Other data gets a CA root, which marks it as this datacenter's own, also in its snapshots.
    """
    failures = 0
    while consensus.store.ca.current is None and consensus.store.format < FORMAT_3:
        try:
            if await work.is_copy():
                await consensus.write(SECONDARY)
            else:
                await ca.begin()
        except PyconsulError as error:
            logger.debug("the data cannot be compared with that of the primary datacenter", extra=pairs(error=error))
            failures += 1
            await work.primary.pause(RETRY.delay(failures))
