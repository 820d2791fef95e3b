"""Hashes this server's state at the log index that the leader marks with a no-op entry."""

import asyncio
import logging

from pyconsul.server.replication.failures import locate
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.replication.snapshotter import REST_SHARE
from pyconsul.server.verification.messages import Checkpoint
from pyconsul.state.fsm.digests import StateDigests
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks
from pyconsul.system.time_slices import SLICE_SECONDS

RESTARTED = "it has restarted meanwhile"
REPLACED = "its state was replaced meanwhile"


class Checkpoints:
    """Freezes this server's state at a no-op entry, and hashes it in the background for a verification.

    ``seconds`` is the CPU time that the last completed hashing took.
    """

    def __init__(self, raft: RaftLoop, clock: Clock, tasks: Tasks, logger: logging.Logger) -> None:
        self.seconds = 0.0
        self._current = Checkpoint(error=RESTARTED)
        self._raft = raft
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._after: int | None = None
        self._epoch: object = None
        self._hashing: asyncio.Task[None] | None = None

    @property
    def current(self) -> Checkpoint:
        """The checkpoint that the last ``prepare`` asked for, which may still be incomplete or hold an error."""
        if self._after is not None and self._epoch is not self._raft.machine.store.epoch:
            # A snapshot has replaced the state, and may have skipped over the no-op entry.
            return Checkpoint(error=REPLACED)
        return self._current

    def prepare(self, after: int) -> None:
        """Schedules a checkpoint at the first no-op entry after index ``after``. Cancels any hashing in progress."""
        if self._hashing is not None:
            self._hashing.cancel()
        self._current, self._after, self._epoch = Checkpoint(), after, self._raft.machine.store.epoch

    def is_of_present_state(self, index: int) -> bool:
        """Returns whether the current checkpoint is at ``index``, and no snapshot has replaced the state since."""
        return self._current.index == index and self._epoch is self._raft.machine.store.epoch

    def noop_applied(self) -> None:
        """Takes the checkpoint, if this is the no-op entry that ``prepare`` asked for."""
        store = self._raft.machine.store
        if self._after is not None and store.applied_index > self._after:
            began = self._clock.monotonic()
            self._current, self._after, self._epoch = Checkpoint(store.applied_index), None, store.epoch
            digests = StateDigests(store)
            self._hashing = self._tasks.start(self._hash(digests, self._clock.monotonic() - began))

    async def _hash(self, digests: StateDigests, worked: float) -> None:
        index, now = self._current.index, self._clock.monotonic
        try:
            began = now()
            for _ in digests.steps():
                if (took := now() - began) >= SLICE_SECONDS:
                    worked += took
                    await asyncio.sleep(REST_SHARE * SLICE_SECONDS)
                    began = now()
                    if not self.is_of_present_state(index):  # the former state is being freed
                        self._current = Checkpoint(index, error=REPLACED)
                        return
        except Exception as error:  # Hashing only reads, so a failure leaves the state intact.
            self._logger.error("failed to hash the state", extra=pairs(index=index, error=locate(error)))
            self._current = Checkpoint(index, error=f"it has failed to hash its state: {type(error).__name__}")
        else:
            self.seconds = worked + now() - began
            self._current = Checkpoint(index, digests.tables)
