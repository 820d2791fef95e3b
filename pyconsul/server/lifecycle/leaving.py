"""A server's graceful leave from Raft: it transfers leadership, and later waits until the leader has removed it."""

import asyncio
import logging
from collections.abc import Callable

from pyconsul.errors import PyconsulError
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import poll_until

TRANSFER_SECONDS_MAX = 2.0
REMOVED_SECONDS_MAX = 5.0
POLL_SECONDS = 0.02

NOT_REMOVED = (
    "This server stops, but no leader has removed it from Raft, so it may still count towards the quorum. "
    "If the other servers have no leader, start it again, and let it leave when they have one"
)


async def transfer_leadership(raft: RaftLoop, to: str | None, clock: Clock, logger: logging.Logger) -> None:
    """Transfers leadership, if this server is the leader and another server can take over.

    ``to`` is the successor's ID. With None, Raft chooses the successor.
    """
    core = raft.core
    if not raft.is_leader or len(core.voters) < 2:
        return
    logger.info("transferring leadership to another server")
    try:
        core.transfer_leadership(to)
    except PyconsulError as error:  # The other servers will elect a leader after this server is gone.
        logger.warning("no other server can take over leadership", extra=pairs(error=error))
        return
    raft.wake()
    if await poll_until(lambda: not raft.is_leader, TRANSFER_SECONDS_MAX, clock, POLL_SECONDS):
        logger.info("leadership was transferred", extra=pairs(leader=core.leader_id))


async def refuse_leadership(
    raft: RaftLoop, successor: Callable[[], str | None], clock: Clock, logger: logging.Logger
) -> None:
    """Passes leadership on whenever this server has it and there is a successor. Runs until it is cancelled.

    Another server that is leaving may hand leadership to this server, and a leader that has left does not remove itself
    from Raft. ``successor()`` returns the ID of a server that stays and could lead, or None.
    """
    while True:
        await asyncio.sleep(raft.tick_seconds)
        if raft.is_leader and (to := successor()) is not None:
            await transfer_leadership(raft, to, clock, logger)


async def step_down(raft: RaftLoop, clock: Clock) -> None:
    """Steps down without a successor, once the pending writes are done, or after ``TRANSFER_SECONDS_MAX``."""
    raft.drain()
    await poll_until(lambda: not raft.is_writing, TRANSFER_SECONDS_MAX, clock, POLL_SECONDS)
    raft.resign()


def is_removed(raft: RaftLoop) -> bool:
    """Returns whether this server is out of the Raft configuration, or is the last server, which needs no removal."""
    configuration = raft.core.configuration
    return not configuration.has(raft.core.id) or len(configuration.servers) == 1


async def until_removed(raft: RaftLoop, clock: Clock) -> None:
    await poll_until(lambda: is_removed(raft), REMOVED_SECONDS_MAX, clock, POLL_SECONDS)
