"""Sends snapshot files to other servers in chunks, and keeps a file from being pruned during its transfer.

``Snapshotter`` may still delete such a file if the disk is nearly full.
"""

import asyncio
import logging
from concurrent.futures import ThreadPoolExecutor

from pyconsul.errors import RetryError, StorageError
from pyconsul.raft.messages import ChunkRequest, SnapshotChunk, SnapshotMeta
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.storage.snapshots import SnapshotStore
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

CHUNK_BYTES = 256 * 1024
"""How much of a snapshot is sent or written at a time. A chunk is small enough not to delay heartbeats."""

RETAIN_SECONDS = 30.0
"""How long after a receiver's last request the snapshot that it fetches, and the log after that, are retained."""


class SnapshotSender:
    """The source of snapshot chunks for followers that lag behind the log, and for servers that repair their state."""

    def __init__(
        self, raft: RaftLoop, snapshots: SnapshotStore, executor: ThreadPoolExecutor, clock: Clock, tasks: Tasks,
        logger: logging.Logger,
    ) -> None:  # fmt: skip
        self._raft = raft
        self._snapshots = snapshots
        self._executor = executor
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        # For each receiver: the index of its snapshot, and the time of its last request. ``retain`` runs after each
        # change, so exactly these snapshots are protected from pruning.
        self._sending: dict[str, tuple[int, float]] = {}
        self._sent: dict[str, int] = {}  # For each follower: the index of the snapshot whose last chunk it was sent.

    def send_chunk(self, request: ChunkRequest) -> None:
        """Starts to read the chunk that the core has requested, and to send it to the follower."""
        if not self._raft.out_of_service:  # If the state cannot be trusted, neither can its snapshots.
            self._tasks.start(self._send_chunk(request))

    async def _send_chunk(self, request: ChunkRequest) -> None:
        raft = self._raft
        loop = asyncio.get_running_loop()
        snapshots = self._snapshots
        # A newer snapshot does not abort the transfer of an older one: under steady writes none would finish.
        found = snapshots.info(request.index)
        offset = request.offset
        if found is None:
            found, offset = snapshots.newest(), 0
        if found is None:
            self._logger.error("a follower needs a snapshot and there is none", extra=pairs(peer=request.to))
            return
        meta, size, _ = found
        self._sending[request.to] = (meta.index, self._clock.monotonic())
        self.retain()
        try:
            if offset == 0 and self._sent.pop(request.to, None) == meta.index:
                # The follower starts over: its disk was full, or the snapshot is corrupt.
                await loop.run_in_executor(self._executor, snapshots.verify, meta.index)
            data = await loop.run_in_executor(self._executor, snapshots.read, meta.index, offset, CHUNK_BYTES)
        except (StorageError, RetryError) as error:
            self._logger.error("failed to read snapshot", extra=pairs(index=meta.index, error=error))
            return
        if not raft.is_leader or raft.core.term != request.term:
            return
        done = offset + len(data) >= size
        if done:
            self._sent[request.to] = meta.index
        raft.peers.send(SnapshotChunk(raft.core.id, request.to, request.term, meta, offset, data, size, done))

    async def read_part(self, to: str, index: int, offset: int) -> tuple[SnapshotMeta, bytes, int]:
        """Reads a chunk of a snapshot for the server ``to``, which repairs its state.

        Returns the snapshot's metadata, the chunk, and the size of the file. Raises RetryError or StorageError.
        """
        snapshots = self._snapshots
        found = snapshots.info(index)
        if found is None:
            raise RetryError(f"there is no snapshot at index {index}")
        self._sending[to] = (index, self._clock.monotonic())
        self.retain()
        loop = asyncio.get_running_loop()
        data = await loop.run_in_executor(self._executor, snapshots.read, index, offset, CHUNK_BYTES)
        return found[0], data, found[1]

    def retain(self) -> int | None:
        """Protects snapshots that are being sent from pruning. Returns the index of the oldest.

        A snapshot is released when its receiver has not requested a chunk for a while.
        """
        oldest_request = self._clock.monotonic() - RETAIN_SECONDS
        self._sending = {to: (index, at) for to, (index, at) in self._sending.items() if at >= oldest_request}
        indexes = {index for index, _ in self._sending.values()}
        self._snapshots.hold(indexes)
        return min(indexes, default=None)
