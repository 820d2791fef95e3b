"""Opens a server's storage at startup, and rebuilds the Raft core and the state machine from it."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import NamedTuple

from pyconsul.raft.config import RaftConfig
from pyconsul.raft.core import Raft
from pyconsul.server.config import ELECTION_TICKS, HEARTBEAT_TICKS, ServerConfig
from pyconsul.server.replication.apply import EntryApplier, entry_id
from pyconsul.server.replication.recovery import log_progress, open_storage
from pyconsul.server.replication.snapshotter import restore_newest
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.skipped_entries import remember_skipped
from pyconsul.system.clock import Clock, Random


class StoredState(NamedTuple):
    """Everything that a server loads from its disk at startup.

    ``machine`` has the state of the newest snapshot, and ``core`` has the log after that snapshot.
    """

    storage: RaftStorage
    machine: StateMachine
    core: Raft
    applier: EntryApplier
    restore_seconds: float


async def open_stored(config: ServerConfig, clock: Clock, random: Random, logger: logging.Logger) -> StoredState:
    """Opens the server's storage, restores the newest snapshot, and creates the Raft core from the log.

    Raises StorageError, LockedError, CorruptionError, SupersededError, or ConfigError for an invalid ``peers.json``.
    """
    loop = asyncio.get_running_loop()
    path, progress = config.data_dir / "raft", log_progress(clock, logger)
    open_ = partial(RaftStorage.open, path, progress=progress)
    storage = await loop.run_in_executor(None, open_storage, open_, logger, config.node_id, config.raft_skip_entries)
    began = clock.monotonic()
    machine = await loop.run_in_executor(None, restore_newest, storage, logger)
    restore_seconds = clock.monotonic() - began if storage.recovered.snapshot is not None else 0.0
    raft_config = RaftConfig(
        id=config.node_id,
        election_ticks=ELECTION_TICKS,
        heartbeat_ticks=HEARTBEAT_TICKS,
        trailing_entries=config.raft.trailing_logs,
    )
    recovered = storage.recovered
    entries = [*recovered.trailing, *recovered.entries]
    core = Raft(raft_config, random, recovered.hard_state, entries, recovered.snapshot)
    skipped = await loop.run_in_executor(None, remember_skipped, path, storage.files, config.raft_skip_entries)
    # Compact the log past skipped entries, so that a follower which needs one of them gets the snapshot instead.
    covered = (entry.index for entry in recovered.trailing if entry_id(entry) in skipped)
    core.compact(max(covered, default=0))
    return StoredState(storage, machine, core, EntryApplier(logger, skipped, core.last_index), restore_seconds)
