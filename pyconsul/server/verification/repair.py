"""Quarantines this server if its state differs from the majority's, and replaces that state by a snapshot of theirs.

A quarantined server serves nothing from its own state, but still stores entries and votes. A repair changes neither the
server's log nor its vote.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from importlib import import_module
from pathlib import Path

from pyconsul.errors import PeerError, PyconsulError, RetryError, StorageError, detached
from pyconsul.model.verification import DISPUTE_COPY, REPAIR_COPY
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.raft.messages import SnapshotMeta
from pyconsul.raft.progress import Progress
from pyconsul.server.peer_rpc.rpc_methods import RpcPool
from pyconsul.server.peer_rpc.rpc_replies import ReplyTasks
from pyconsul.server.replication.failures import describe
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.replication.snapshotter import Snapshotter
from pyconsul.server.verification.dispute import Dispute
from pyconsul.server.verification.messages import READ_SNAPSHOT, SnapshotPart, SnapshotRequest, ask
from pyconsul.state.store import Contents
from pyconsul.storage.quarantine import QuarantineFiles
from pyconsul.system.clock import Clock
from pyconsul.system.gil import next_step
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks, poll_until

DIVERGED = "this server's state differs from that of the other servers (pyconsul operator raft verify)"
TRANSFER_TICKS_MAX = 200
SNAPSHOT_SECONDS_MAX = 300.0
"""How long a repair waits for a server of the majority to take a snapshot."""
CATCH_UP_SECONDS_MAX = 10.0
POLL_SECONDS = 0.05


class Repair:
    """Quarantines and repairs this server, and serves snapshots to other servers that are being repaired.

    - ``healthy_voters()`` returns the best candidates for taking over leadership from this server.
    - ``error`` says why the last repair failed.
    - ``count`` is the number of successful repairs since the server started.
    """

    def __init__(
        self, raft: RaftLoop, snapshots: Snapshotter, files: QuarantineFiles, dispute: Dispute, pool: RpcPool,
        healthy_voters: Callable[[], list[Progress]], clock: Clock, tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self.is_quarantined = False
        self.is_running = False
        self.error = ""
        self.count = 0
        self._raft = raft
        self._snapshots = snapshots
        self._files = files
        self._dispute = dispute
        self._copying = asyncio.Lock()
        self._pool = pool
        self._healthy_voters = healthy_voters
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._majority: Sequence[str] = ()
        self._replies = ReplyTasks()
        self.stop = self._replies.stop
        self._in_thread = partial(asyncio.get_running_loop().run_in_executor, None)

    async def open(self) -> None:
        """Resumes a quarantine that was in force before the restart. Raises StorageError if its file is unreadable."""
        if await self._in_thread(self._files.is_marked):
            self._logger.error("this server stays out of service until its state is verified or repaired")
            self.is_quarantined = True
            self._raft.out_of_service = DIVERGED  # Nothing is served yet, so there is nothing to end.

    async def copies(self) -> list[str]:
        """Returns the paths of the saved copies of this server's former states; none if they cannot be listed."""
        try:
            return list(map(str, await self._in_thread(self._files.copies)))
        except StorageError as error:
            self._logger.warning("cannot list the copies of former states", extra=pairs(error=error))
            return []

    # Quarantine

    def quarantine(self, majority: Sequence[str]) -> None:
        """Takes this server out of service. ``majority`` lists the IDs of the servers whose state is right."""
        self._majority = majority
        if not self.is_quarantined:
            self._logger.error("this server's state differs from the majority's: it is out of service")
            self._set_quarantined(True)

    def release(self) -> None:
        """Ends the quarantine, if there is one. Call this when this server has the state of the majority."""
        if self.is_quarantined:
            self._logger.info("this server has the majority's state, and is in service again")
            self.error = ""
            self._set_quarantined(False)

    def _set_quarantined(self, quarantined: bool) -> None:
        def mark() -> None:
            try:
                self._files.set_marked(quarantined)
            except StorageError as error:
                self._logger.error("failed to record the quarantine for the next start", extra=pairs(error=error))

        self.is_quarantined = quarantined
        self._raft.writer.run(mark)
        self._raft.take_out_of_service(DIVERGED if quarantined else "")
        self.tick()

    def tick(self) -> None:
        """Transfers leadership if this server is a quarantined leader.

        Call this periodically: a quarantined server can be elected again, since it may have the longest log.
        """
        core = self._raft.core
        if not self.is_quarantined or core.transferring:
            return
        in_contact = [
            peer.id
            for peer in core.progress().values()
            if peer.id in core.voters and core.ticks - peer.last_contact < core.config.election_ticks
        ]
        agreeing = [each for each in in_contact if each in self._majority] or in_contact
        if successors := [peer.id for peer in self._healthy_voters() if peer.id in agreeing] or agreeing:
            core.transfer_leadership(successors[core.random.randrange(len(successors))])
            self._raft.wake()

    # At the server that is repaired

    def start(self, on_done: Callable[[], None]) -> None:
        """Starts replacing the state of this quarantined server by that of the majority, unless a repair is running.

        ``on_done`` is called if the repair succeeds.
        """
        if not self.is_running:
            self._tasks.start(self._run(on_done))
            self.is_running = True

    async def _run(self, on_done: Callable[[], None]) -> None:
        try:
            transfer_seconds = TRANSFER_TICKS_MAX * self._raft.tick_seconds
            await self._until(lambda: not self._raft.is_leader, transfer_seconds, "leadership is transferred")
            async with self._snapshots.paused():
                async with self._copying:
                    await self._save_copy(self._files.copy_path(REPAIR_COPY, self._raft.machine.store.state_index))
                meta = await self._download()
                await self._until_stored(meta)
                if self._dispute.origin is not None:
                    raise RetryError("the other servers have come to differ without a majority")
                await self._snapshots.replace_state(meta)
        except PyconsulError as error:
            if self._raft.has_failed:
                raise
            self.error = str(error)
            self._logger.error("the repair has failed, and nothing was replaced", extra=pairs(error=error))
        else:
            self.count += 1
            self._logger.warning("this server's state was replaced by the majority's", extra=pairs(index=meta.index))
            self.release()
            on_done()
        finally:
            self.is_running = False

    async def save_disputed_state(self, dispute_index: int) -> None:
        """Saves a copy of this server's state, once for the dispute that began at ``dispute_index``.

        The state could otherwise be lost: even in a dispute, Raft sends the leader's snapshot to a follower that falls
        far behind.
        """
        path = self._files.copy_path(DISPUTE_COPY, dispute_index)
        try:
            async with self._copying:
                if str(path) not in await self.copies():
                    await self._save_copy(path)
        except StorageError as error:
            self._logger.error("failed to save a copy of this server's disputed state", extra=pairs(error=error))

    async def _save_copy(self, path: Path) -> None:
        """Saves this server's state to ``path`` as an archive like that of ``snapshot save``. Raises StorageError."""
        for name in ("container", "state_writer"):  # These modules are rarely needed, and slow to import.
            await self._in_thread(import_module, f"pyconsul.state.archive.{name}")
        from pyconsul.state.archive.container import ArchiveWriter, Meta
        from pyconsul.state.archive.state_writer import write_state

        store = self._raft.machine.store
        index, measured, written = store.state_index, store.freeze(), store.freeze()

        async def pieces(contents: Contents) -> AsyncIterator[bytes]:
            try:
                for piece in write_state(contents, index):
                    yield piece
                    await next_step()
            except Exception as error:  # this state may be wrong in any way
                raise StorageError(f"the state cannot be saved: {describe(error)}") from None

        meta = Meta(id=f"1-{index}-{int(self._clock.wall() * 1000)}", index=index, term=1)
        # The archive begins with the size of the state, so a first pass only measures it.
        meta.size = sum([len(piece) async for piece in pieces(measured)])
        archive, file = ArchiveWriter(int(self._clock.wall())), await self._in_thread(self._files.begin_copy)
        try:
            await self._in_thread(file.write, archive.begin(meta))
            async for piece in pieces(written):
                await self._in_thread(file.write, await self._in_thread(archive.write, piece))
            await self._in_thread(file.write, archive.end())
            await self._in_thread(self._files.keep_copy, file, path)
            self._logger.info("saved a copy of this server's state", extra=pairs(file=path))
        finally:
            await self._in_thread(file.close)

    async def _download(self) -> SnapshotMeta:
        """Downloads a snapshot that is at least as new as this server's state, from any server of the majority."""
        core = self._raft.core
        failure: PyconsulError = RetryError("no server of the majority is known")
        # The leader is tried last, because it is the busiest server.
        for donor in sorted(self._majority, key=lambda id_: id_ == core.leader_id):
            if address := self._raft.peers.address_of(donor):
                try:
                    return await self._download_from(address)
                except (RetryError, PeerError) as error:
                    self._logger.warning("failed to get a snapshot", extra=pairs(peer=address, error=error))
                    failure = detached(error)
        raise detached(failure)

    async def _download_from(self, address: str) -> SnapshotMeta:
        core = self._raft.core
        deadline = self._clock.monotonic() + SNAPSHOT_SECONDS_MAX
        index, offset = core.applied_index, 0
        while True:
            part = await ask(self._pool, address, READ_SNAPSHOT, SnapshotRequest(core.id, index, offset))
            if part is None:
                if self._clock.monotonic() >= deadline:
                    raise RetryError(f"{address} has taken no snapshot within {SNAPSHOT_SECONDS_MAX:g} s")
                await asyncio.sleep(POLL_SECONDS)
                continue
            if part.meta.index < index or not part.data:
                raise PeerError(f"{address} has sent something else than the snapshot at index {index}")
            await self._snapshots.store_part(part.meta, offset, part.data)
            index, offset = part.meta.index, offset + len(part.data)
            if offset >= part.total:
                return part.meta

    async def _until_stored(self, meta: SnapshotMeta) -> None:
        """Waits until the snapshot's last entry is committed and on this server's disk.

        The log then continues from the snapshot without any change. Raises RetryError after ``CATCH_UP_SECONDS_MAX``,
        and PeerError if the snapshot's term does not match the log.
        """
        log = self._raft.core.log
        await self._until(lambda: min(log.applying, log.stable) >= meta.index, CATCH_UP_SECONDS_MAX, "it catches up")
        if log.term(meta.index) != meta.term:
            raise PeerError(f"the snapshot at index {meta.index} is not of this server's log")

    async def _until(self, condition: Callable[[], bool], seconds_max: float, what: str) -> None:
        if not await poll_until(condition, seconds_max, self._clock, POLL_SECONDS):
            raise RetryError(f"this server has waited in vain for {seconds_max:g} s until {what}")

    # At a server of the majority

    def register(self, server: RpcServer) -> None:
        server.register(READ_SNAPSHOT, self._on_read_snapshot)

    def _on_read_snapshot(self, request: SnapshotRequest, reply: Reply) -> None:
        self._replies.start(self._read_snapshot(request), reply)

    async def _read_snapshot(self, request: SnapshotRequest) -> SnapshotPart | None:
        if self._raft.out_of_service:
            raise RetryError(self._raft.out_of_service)
        index = request.index if request.offset else self._snapshots.covering(request.index)
        if not index:
            return None
        return SnapshotPart(*await self._snapshots.sender.read_part(request.sender, index, request.offset))
