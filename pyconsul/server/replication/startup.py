"""Opens a server's storage at startup, and rebuilds the Raft core and the state machine from it."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

from pyconsul.errors import ConfigError
from pyconsul.raft.config import RaftConfig
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import Configuration
from pyconsul.server.config import ELECTION_TICKS, HEARTBEAT_TICKS, ServerConfig
from pyconsul.server.replication.apply import EntryApplier, entry_id
from pyconsul.server.replication.recovery import log_progress, open_storage, recover, replay_log
from pyconsul.server.replication.snapshotter import restore_newest
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.storage.peers_file import PeersFile
from pyconsul.storage.raft_storage import RaftStorage, Recovered
from pyconsul.storage.skipped_entries import remember_skipped
from pyconsul.system.clock import Clock, Random

FindQuorum = Callable[[Raft, str, Configuration], Awaitable[list[str]]]
"""``needless_recovery.find_quorum``: takes the stored log, its origin and ``peers.json``, and returns addresses."""

EXPIRED = (
    "{path} was not used, because it was not written within the last hour. The file is now {unused}. Next time, this "
    "server starts as usual. If you do want a recovery, or if other survivors have just used the same list, stop "
    "this server, run touch on the file, rename it back, and start the server"
)
NEEDLESS = (
    "{path} was not used, because the cluster has not lost its quorum: it is running at {addresses}. The file is now "
    "{unused}. At its next start, this server tries to rejoin that cluster, which updates its data. If you do want a "
    "recovery, stop this server and all others, run touch on the file, rename it back, and start this server"
)


class StoredState(NamedTuple):
    """Everything that a server loads from its disk at startup.

    ``machine`` has the state of the newest snapshot, and ``core`` has the log after that snapshot.
    """

    storage: RaftStorage
    machine: StateMachine
    core: Raft
    applier: EntryApplier
    restore_seconds: float


async def open_stored(
    config: ServerConfig, clock: Clock, random: Random, logger: logging.Logger, find_quorum: FindQuorum
) -> StoredState:
    """Opens the server's storage, restores the newest snapshot, and creates the Raft core from the log.

    Raises StorageError, LockedError, CorruptionError, SupersededError, or ConfigError for a ``peers.json`` that is
    invalid, expired or needless.
    """
    loop = asyncio.get_running_loop()
    path, progress = config.data_dir / "raft", log_progress(clock, logger)
    open_ = partial(RaftStorage.open, path, progress=progress)
    storage, wanted = await loop.run_in_executor(None, open_storage, open_, logger, config.node_id)
    if wanted is not None:
        storage = await _recover_if_needed(config, storage, open_, wanted, random, logger, find_quorum)
    began = clock.monotonic()
    machine = await loop.run_in_executor(None, restore_newest, storage, logger)
    restore_seconds = clock.monotonic() - began if storage.recovered.snapshot is not None else 0.0
    core = _create_core(config, random, storage.recovered)
    skipped = await loop.run_in_executor(None, remember_skipped, path, storage.files, config.raft_skip_entries)
    # Compact the log past skipped entries, so that a follower which needs one of them gets the snapshot instead.
    covered = (entry.index for entry in storage.recovered.trailing if entry_id(entry) in skipped)
    core.compact(max(covered, default=0))
    return StoredState(storage, machine, core, EntryApplier(logger, skipped, core.last_index), restore_seconds)


async def _recover_if_needed(
    config: ServerConfig, storage: RaftStorage, open_: Callable[[], RaftStorage], wanted: Configuration,
    random: Random, logger: logging.Logger, find_quorum: FindQuorum,
) -> RaftStorage:  # fmt: skip
    """Performs the recovery that ``peers.json`` asks for, and returns the storage, opened anew.

    If the file has expired, or if the cluster still has a quorum, this sets the file aside and raises ConfigError.
    """
    loop, peers = asyncio.get_running_loop(), PeersFile(storage.path, storage.files)
    try:
        if await loop.run_in_executor(None, peers.is_expired):
            unused = await loop.run_in_executor(None, peers.set_aside)
            raise ConfigError(EXPIRED.format(path=peers.path, unused=unused.name))
        machine = await loop.run_in_executor(None, replay_log, storage, wanted, logger, config.raft_skip_entries)
        core = _create_core(config, random, storage.recovered)
        if addresses := await find_quorum(core, machine.store.timeline.origin, wanted):
            unused = await loop.run_in_executor(None, peers.set_aside)
            raise ConfigError(NEEDLESS.format(path=peers.path, addresses=", ".join(addresses), unused=unused.name))
    except BaseException:
        storage.close()
        raise
    return await loop.run_in_executor(None, recover, storage, open_, wanted, machine, logger, config.node_id)


def _create_core(config: ServerConfig, random: Random, recovered: Recovered) -> Raft:
    raft_config = RaftConfig(id=config.node_id, election_ticks=ELECTION_TICKS, heartbeat_ticks=HEARTBEAT_TICKS)
    entries = [*recovered.trailing, *recovered.entries]
    return Raft(raft_config, random, recovered.hard_state, entries, recovered.snapshot)
