"""Takes, sends and receives snapshots without blocking the event loop or the log.

A snapshot is a consistent view of one index. It is encoded in small steps between other work, and written by a thread.
A received snapshot is restored into a new store, which then replaces the old one.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import partial

from pyconsul.config.sections import RaftTiming
from pyconsul.errors import DecodeError, DiskFullError, RetryError, StorageError
from pyconsul.raft.messages import ChunkRequest, SnapshotChunk, SnapshotMeta
from pyconsul.server.replication import snapshot_policy as policy
from pyconsul.server.replication.disk_space import DiskSpace, Level
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import Store
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.system.clock import Clock
from pyconsul.system.gil import next_step
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

CHUNK_BYTES = 256 * 1024
"""The size of a chunk on the network: small enough not to delay heartbeats."""

GROUP_PIECES_MAX = 8

REST_SHARE = 3
REST_SECONDS_MAX = 0.05
"""Throttling in favour of requests: after each step, a snapshot pauses for this many times as long as the step took."""

RETAIN_SECONDS = 30.0
"""For this long after a follower's last request, its snapshot and the log after it are retained."""


class Snapshotter:
    """Belongs to the RaftLoop passed to ``attach``. Every unexpected exception stops that.

    ``installing``: the state is being replaced, so no entries are applied.
    ``error``: why the last snapshot failed; empty if it did not.
    """

    def __init__(self, storage: RaftStorage, logger: logging.Logger, timing: RaftTiming, clock: Clock) -> None:
        self.installing = False
        self.error = ""
        self.space: DiskSpace
        self.timing = timing
        self._storage = storage
        self._logger = logger
        self._clock = clock
        self._sending: dict[str, tuple[int, float]] = {}  # receiver -> index, and the time of its last request
        self._sent: dict[str, int] = {}  # receiver -> index of the snapshot that it got completely
        self._raft: RaftLoop | None = None
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="snapshots")
        self._taking: asyncio.Task[None] | None = None
        self._tasks = Tasks(lambda error: self.raft.fail(error))
        self._wanted = 0  # a snapshot is due when this index is applied
        self._dropped_to = 0  # ``EntryApplier.dropped_to`` at the last tick
        self._last_taken = 0.0
        self._receiving_since = 0.0
        self._log_end_then = 0  # the last index of the log when the last chunk came
        self._checked_index = 0  # the applied index at the last tick
        self._log_bytes_then = 0  # ``Log.bytes_added`` when the last snapshot was begun
        self._has_shrunk = False  # at the snapshot that is being taken
        self._reclaim_wanted = False  # however much is free
        self._reclaimed_index = 0
        self._is_reclaiming = False
        self._failed_at = self._unreadable_at = -math.inf
        newest = storage.recovered.snapshot
        self.last_index = newest.index if newest is not None else 0
        self.last_term = newest.term if newest is not None else 0

    def attach(self, raft: RaftLoop) -> None:
        self._raft = raft
        self.space = DiskSpace(self._storage, raft, self._logger)

    @property
    def raft(self) -> RaftLoop:
        if self._raft is None:
            raise StorageError("open the log before using snapshots")
        return self._raft

    # Taking

    def tick(self, now: float) -> None:
        """Starts a snapshot if one is due (snapshot_policy.py)."""
        before, self._checked_index = self._checked_index, self.raft.core.applied_index
        if self.raft.applier.dropped_to > self._dropped_to:
            self._wanted = self._dropped_to = self.raft.applier.dropped_to
        self.space.estimate()
        if self._taking is None and not self.installing:
            self._start_work(now, before)
        self.space.tick(now, self._taking is not None, self._is_reclaiming)

    def _start_work(self, now: float, before: int) -> None:
        if self._storage.snapshots.is_receiving and self.space.is_below(Level.SHORT):
            self._drop_abandoned_transfer()
        self._is_reclaiming = self._should_reclaim(now)
        if self._is_reclaiming:
            self._taking = self._tasks.start(self._reclaim())
        elif self._is_due(now, before):
            self._wanted = 0
            self._last_taken = now
            self._log_bytes_then = self.raft.core.log.bytes_added
            self._has_shrunk |= self.space.count_anew()
            # Frozen here: before the task runs, more entries may be applied, and begin a restore.
            meta = self.raft.core.snapshot_meta(self.raft.core.applied_index)
            self._taking = self._tasks.start(self._take(meta, self.raft.machine.snapshot()))

    def _is_due(self, now: float, before: int) -> bool:
        core = self.raft.core
        if self.raft.machine.store.restoring is not None:
            return False  # the new state is in the log only
        if self.last_index < self._wanted <= core.applied_index:
            return True
        fits = not self.space.is_below(Level.NO_SNAPSHOT)
        if self.error:
            has_garbage = core.log.bytes_added - self._log_bytes_then >= policy.GARBAGE_BYTES
            if fits and has_garbage and self.space.is_below(Level.CRITICAL):
                return True  # in a pause, the log would take its room for good
            return now - self._failed_at >= (policy.RETRY_SECONDS if fits else policy.HOPELESS_RETRY_SECONDS)
        if fits and core.applied_index > self.last_index and self.space.snapshot_frees_much:
            return True
        ids = [server.id for server in core.configuration.servers]
        stagger = ids.index(core.id) / len(ids) if core.id in ids else 0.0
        newest = self._storage.snapshots.newest()
        if (newest[0].index if newest is not None else 0) < self.last_index:
            return True  # the last one turned out to be damaged
        if policy.is_due_by_bytes(
            core.log.bytes_added - self._log_bytes_then, newest[1] if newest is not None else 0, stagger
        ):
            return True
        keys = len(self.raft.machine.store.kv)
        rested = now - self._last_taken >= self.timing.snapshot_interval_seconds
        threshold = self.timing.snapshot_threshold
        return policy.is_due_by_entries(before, core.applied_index, self.last_index, keys, threshold, rested, stagger)

    async def _take(self, meta: SnapshotMeta, chunks: Iterator[bytes]) -> None:
        try:
            if not self.raft.has_failed:
                await self._write_snapshot(meta, chunks)
        except DiskFullError as error:
            self._logger.error("failed to take snapshot, disk is full", extra=pairs(error=error))
            self.error, self._failed_at = str(error), self._clock.monotonic()
            self._lacked_space()
        finally:
            self._taking = None

    async def _write_snapshot(self, meta: SnapshotMeta, chunks: Iterator[bytes]) -> None:
        raft = self.raft
        self._logger.info("starting snapshot up to", extra=pairs(index=meta.index))
        started = self._clock.monotonic()
        loop = asyncio.get_running_loop()
        writer = await loop.run_in_executor(self._executor, self._storage.snapshots.create, meta)
        try:
            begun = self._clock.monotonic()
            for group in _grouped(chunks, CHUNK_BYTES):
                await loop.run_in_executor(self._executor, writer.write, group)
                begun = await self._throttle(begun)
            steps = writer.commit_in_steps()
            while await loop.run_in_executor(self._executor, next, steps, None) is not None:
                begun = await self._throttle(begun)
        except BaseException:
            await loop.run_in_executor(self._executor, writer.abort)
            raise
        self._saved(meta)
        self._reclaim_wanted, self._has_shrunk = self._has_shrunk, False
        raft.times.snapshot_writes.add((self._clock.monotonic() - started) * 1000)
        self._logger.info("snapshot complete up to", extra=pairs(index=meta.index))

    async def _throttle(self, begun: float) -> float:
        """Throttles after work that began at this time. Returns the start time of the next step."""
        worked = 0.0 if self.space.is_below(Level.CRITICAL) else self._clock.monotonic() - begun
        await asyncio.sleep(min(REST_SHARE * worked, REST_SECONDS_MAX))
        return self._clock.monotonic()

    def _saved(self, meta: SnapshotMeta) -> None:
        raft = self.raft
        if meta.index >= self.last_index:  # else the leader's was installed meanwhile
            self.last_index, self.last_term, self.error = meta.index, meta.term, ""
        up_to = raft.core.snapshot_saved(meta)
        retained = self._retain()
        if retained is not None:
            # The follower that receives that snapshot needs the log after it.
            up_to = min(up_to, retained)
        if raft.applier.dropped_to <= meta.index:
            up_to = max(up_to, raft.applier.dropped_to)
        if up_to >= raft.core.first_index:
            raft.core.compact(up_to)
            self._compact(self._storage.compact_in_steps(up_to))
        raft.wake()

    def _compact(self, steps: Iterator[int], done: asyncio.Event | None = None) -> None:
        """Compacts the log. Each step queues behind the writes that came meanwhile: deleting a large file is slow."""

        def step() -> None:
            if next(steps, None) is not None:
                self._compact(steps, done)  # if ``step`` named itself, it would be a reference cycle
            elif done is not None:
                self.space.measure()  # whether the next snapshot fits must be known before the log goes on
                self.raft.writer.report(done.set)

        self.raft.writer.free(step)

    # Reclaiming space

    def _lacked_space(self) -> None:
        """A write has failed. With a quota of the file system, that happens although much seems to be free."""
        self._reclaim_wanted |= self.space.free_bytes is not None and not self.raft.writer.lacks_descriptors

    def _drop_abandoned_transfer(self) -> None:
        core = self.raft.core
        if core.incoming is not None and not core.incoming.complete and core.last_index != self._log_end_then:
            self._failed(core.incoming.meta)  # a new leader sends entries instead
        if core.incoming is None:
            self.raft.writer.free(self._storage.snapshots.forget)

    def _should_reclaim(self, now: float) -> bool:
        """A follower that receives an older snapshot may finish, unless the next snapshot needs the space."""
        if self.raft.disk_full:
            self._lacked_space()
        space = self.space
        if self.last_index <= self._reclaimed_index or not (self._reclaim_wanted or space.is_below(Level.SHORT)):
            return False
        if now - self._unreadable_at < policy.RETRY_SECONDS or self._storage.snapshots.info(self.last_index) is None:
            return False
        oldest = self._retain()
        is_needed = self.raft.disk_full or space.is_below(Level.CRITICAL, taken=space.uncounted_bytes)
        return oldest is None or oldest >= self.last_index or is_needed

    async def _reclaim(self) -> None:
        """Deletes the older snapshots and the log that the newest one covers. They are its only substitute."""
        snapshots, index, loop = self._storage.snapshots, self.last_index, asyncio.get_running_loop()
        try:
            await loop.run_in_executor(self._executor, snapshots.verify, index)
        except (StorageError, RetryError) as error:
            self._logger.error("failed to read snapshot", extra=pairs(index=index, error=error))
            self._unreadable_at = self._clock.monotonic()
        else:
            await loop.run_in_executor(self._executor, snapshots.drop_older, index)
            self._reclaimed_index, self._reclaim_wanted = index, False
            self.raft.core.compact(index)
            done = asyncio.Event()
            self._compact(self._storage.compact_in_steps(index), done)
            await done.wait()
        finally:
            self._taking = None

    # Sending

    def send_chunk(self, request: ChunkRequest) -> None:
        if not self.raft.out_of_service:  # else its snapshots may be wrong, too
            self._tasks.start(self._send_chunk(request))

    async def _send_chunk(self, request: ChunkRequest) -> None:
        raft = self.raft
        loop = asyncio.get_running_loop()
        snapshots = self._storage.snapshots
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
        self._retain()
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

    def _retain(self) -> int | None:
        """Protects snapshots that are being sent from deletion. Returns the index of the oldest.

        A snapshot is released when its receiver has not requested a chunk for a while.
        """
        oldest_request = self._clock.monotonic() - RETAIN_SECONDS
        self._sending = {to: (index, at) for to, (index, at) in self._sending.items() if at >= oldest_request}
        indexes = {index for index, _ in self._sending.values()}
        self._storage.snapshots.hold(indexes)
        return min(indexes, default=None)

    # Receiving

    def receive(self, chunk: SnapshotChunk) -> None:
        """Stores a chunk of a snapshot before any later log entries. Restores the snapshot after the last chunk.

        If a chunk cannot be stored, the core must learn that the snapshot failed.
        """
        if self.installing:  # by a repair, which uses the same file
            self._failed(chunk.meta)
            return
        if chunk.offset == 0:
            self._receiving_since = self._clock.monotonic()
        self._log_end_then = self.raft.core.last_index
        writer, snapshots = self.raft.writer, self._storage.snapshots

        def store() -> None:
            end = chunk.offset + len(chunk.data)
            try:
                fits = snapshots.receive(chunk.meta, chunk.offset, chunk.data) == end
            except DiskFullError:
                writer.report(self._disk_full, chunk.meta)
                return
            writer.report(self._stored, chunk, fits)

        writer.run(store)

    def _disk_full(self, meta: SnapshotMeta) -> None:
        self._logger.error("no space left on device: cannot store the leader's snapshot")
        self._lacked_space()
        self._failed(meta)

    def _failed(self, meta: SnapshotMeta) -> None:
        """The snapshot will be fetched again from the beginning, after a pause."""
        self.raft.core.snapshot_failed(meta)
        self.raft.wake()

    def _stored(self, chunk: SnapshotChunk, fits: bool) -> None:
        if not fits:
            # An earlier chunk was dropped meanwhile.
            self._failed(chunk.meta)
        elif chunk.done and not self.installing:
            self.installing = True
            self._tasks.start(self._install(chunk))

    async def _install(self, chunk: SnapshotChunk) -> None:
        raft = self.raft
        meta = chunk.meta
        try:
            self._logger.info("Installing remote snapshot", extra=pairs(index=meta.index))
            await raft.writer.finish(lambda: self._storage.snapshots.finish(meta))
            await raft.writer.finish(self.space.measure)  # the entries after it must not count on its room
            machine = await self._restore()
        except DiskFullError:
            self.installing = False
            self._disk_full(meta)
            return
        except DecodeError as error:
            self.installing = False
            self._logger.error("failed to install snapshot", extra=pairs(index=meta.index, error=error))
            self._failed(meta)
            return
        self.installing = False
        self.last_index, self.last_term, self.error = meta.index, meta.term, ""
        raft.core.snapshot_installed(meta)
        self._replace(machine)
        raft.times.snapshot_installs.add((self._clock.monotonic() - self._receiving_since) * 1000)
        self._logger.info("Installed remote snapshot", extra=pairs(index=meta.index))

    # Repairing (server/verification/repair.py)

    def covering(self, index: int) -> int:
        """The index of a snapshot with this entry; 0 if there is none yet. Then one is taken as soon as possible."""
        newest = self._storage.snapshots.newest()
        if newest is not None and newest[0].index >= index:
            return newest[0].index
        self._wanted = index
        return 0

    async def read_part(self, to: str, index: int, offset: int) -> tuple[SnapshotMeta, bytes, int]:
        """The snapshot's metadata, a chunk of its file, and the file's size. Raises RetryError or StorageError."""
        snapshots = self._storage.snapshots
        found = snapshots.info(index)
        if found is None:
            raise RetryError(f"there is no snapshot at index {index}")
        self._sending[to] = (index, self._clock.monotonic())
        self._retain()
        loop = asyncio.get_running_loop()
        data = await loop.run_in_executor(self._executor, snapshots.read, index, offset, CHUNK_BYTES)
        return found[0], data, found[1]

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Meanwhile no entry is applied, and no snapshot is taken, or accepted from the leader. Raises RetryError."""
        incoming = self.raft.core.incoming
        if self.installing or (incoming is not None and incoming.complete):
            raise RetryError("a snapshot from the leader is being installed")
        self.installing = True
        try:
            if self._taking is not None:
                await asyncio.wait([self._taking])
            yield
        finally:
            self.installing = False
            self.raft.resume_applying()

    async def store_part(self, meta: SnapshotMeta, offset: int, data: bytes) -> None:
        """While ``paused``: stores a chunk of another server's snapshot. Raises DiskFullError."""
        await self.raft.writer.finish(partial(self._storage.snapshots.receive, meta, offset, data))

    async def replace_state(self, meta: SnapshotMeta) -> None:
        """While ``paused``: continues from the stored snapshot, whose last entry must be committed and in the log.

        Raises DiskFullError or DecodeError, with nothing changed.
        """
        raft = self.raft
        await raft.writer.finish(partial(self._storage.snapshots.finish, meta))
        try:
            machine = await self._restore()
            raft.core.applied(meta.index)
            self._replace(machine)
            self._saved(meta)
        except Exception as error:  # the disk has the new state, and the next start loads it
            raft.fail(error)
            raise

    # Both

    async def _restore(self) -> StateMachine:
        loop, began = asyncio.get_running_loop(), self._clock.monotonic()
        machine = await loop.run_in_executor(self._executor, restore_newest, self._storage, self._logger)
        self.raft.times.restore_seconds = self._clock.monotonic() - began
        return machine

    def _replace(self, machine: StateMachine) -> None:
        raft = self.raft
        old = raft.machine.store
        self._log_bytes_then = raft.core.log.bytes_added
        raft.snapshot_restored(machine)
        self._reclaim_wanted |= self.space.count_anew()
        old.watches.fire_all()
        self._tasks.start(self.dismantle(old))

    async def dismantle(self, store: Store) -> None:
        """Frees the memory of a replaced state, in small steps."""
        if self._taking is not None:  # it may be reading this state
            await asyncio.gather(self._taking, return_exceptions=True)
        store.history.clear()
        for _ in store.kv.dismantle():
            await next_step()

    async def stop(self) -> None:
        await self._tasks.stop()
        self._executor.shutdown(wait=False)


def restore_newest(storage: RaftStorage, logger: logging.Logger) -> StateMachine:
    """The state machine of the newest snapshot on disk; an empty one if there is none.

    Raises StorageError, also if a newer version wrote it. This takes seconds with a million keys: run it in a thread.
    """
    machine = StateMachine(Store())
    newest = storage.snapshots.newest()
    if newest is not None:
        meta, size, path = newest
        logger.info("restoring snapshot", extra=pairs(index=meta.index, bytes=size))
        try:
            machine.restore(storage.snapshots.state(meta.index))
        except DecodeError as error:  # its checksum is right
            raise StorageError(f"{path}: {error}: start the newer version that wrote it") from error
        logger.info("restored snapshot", extra=pairs(index=meta.index))
    return machine


def _grouped(chunks: Iterator[bytes], size: int) -> Iterator[bytes]:
    """Joins small pieces into fewer, larger ones. Empty pieces stand for work, so there is a limit on the count."""
    group: list[bytes] = []
    total = 0
    for chunk in chunks:
        group.append(chunk)
        total += len(chunk)
        if total >= size or len(group) == GROUP_PIECES_MAX:
            yield b"".join(group)
            group, total = [], 0
    if group:
        yield b"".join(group)
