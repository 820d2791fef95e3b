"""Saves and restores snapshots in Consul's archive format, for backups.

A restore first decodes and validates the whole archive. Then the archive's rows go through the Raft log in pieces,
which build a new state beside the current state. One last entry swaps the two states. So every server has either the
old state or the new state, whatever fails in between. Only a few megabytes of pieces are in memory at a time.
"""

import asyncio
import math
import tempfile
import weakref
from collections.abc import AsyncGenerator, AsyncIterator
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import IO

from pyconsul.config.ca import normalize_names
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, DecodeError, PyconsulError, detached
from pyconsul.model.autopilot import AutopilotConfig
from pyconsul.server.backend import ConsensusApi, ReadMode, SavedSnapshot
from pyconsul.server.backups.restore_spool import ROWS_MAX, RestoreSpool
from pyconsul.server.connect.ca import new_ca
from pyconsul.state.acl import BOOTSTRAP
from pyconsul.state.archive.container import PIECE_BYTES, ArchiveReader, ArchiveWriter, Meta
from pyconsul.state.archive.state_reader import Row, StateReader
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.fsm.commands import RestoreEnd, RestorePiece
from pyconsul.state.own_data import is_unconfirmed, keeps_own_data
from pyconsul.state.store import AUTOPILOT, CA, INDEX_TABLE
from pyconsul.storage.files import Files
from pyconsul.storage.large_files import SyncingWriter, free
from pyconsul.system.clock import Clock, random_uuid
from pyconsul.system.time_slices import TimeSlices, in_steps
from pyconsul.system.work_thread import WorkThread

READ_BYTES = 65_536
"""How many compressed bytes are decompressed at once. The number is small because they may expand a thousandfold."""
STEP_BYTES = 16_384
"""How many uncompressed bytes are decoded in one time slice: several hundred records."""
ROUND_BYTES_MAX = 4 << 20
ROUND_PIECES_MAX = 128
"""The limits of a round: the pieces of a restore that are proposed together, and so share a sync and a round trip."""
ROUND_SECONDS = 0.1
"""By how much a round may exceed twice the time of the fastest round before the next round is made smaller.

Slow rounds must shrink because other writes wait behind them.
"""
RESTORE_ABORTED = "another snapshot is being restored, or the leader gave this one up: try again"

_threads = WorkThread("snapshot_archives", 4)


def _scratch_file() -> IO[bytes]:
    """Returns a new temporary file. Raises CallerError (500) if none can be created."""
    try:
        return tempfile.TemporaryFile()
    except OSError as error:
        why = f"no temporary file can be made: {error.strerror or error}. Set TMPDIR to a folder with space"
        raise CallerError(why, 500) from error


async def _open_scratch_file() -> IO[bytes]:
    """Makes a temporary file in a thread, and closes it if the caller is cancelled meanwhile. Raises CallerError."""
    opened: Future[IO[bytes]] = Future()
    try:
        await _threads.run(lambda: opened.set_result(_scratch_file()))
    except asyncio.CancelledError:
        opened.add_done_callback(lambda done: done.result().close())
        raise
    return opened.result()


class Archives:
    """The implementation of ``ArchivesApi`` (backend.py): saves and restores snapshots for one HTTP API."""

    def __init__(self, consensus: ConsensusApi, clock: Clock, time_slices: TimeSlices) -> None:
        self._consensus = consensus
        self._clock = clock
        self._time_slices = time_slices

    # Saving

    async def save(self, mode: ReadMode) -> SavedSnapshot:
        """Takes a point-in-time snapshot of the state, and returns an archive that is compressed while it is read.

        Raises PyconsulError if there is no leader, and OSError if a disk is full.
        """
        read = await self._consensus.read(mode)
        store = self._consensus.store
        contents, index = store.freeze(), store.state_index
        peers, configuration_index = await self._consensus.raft_configuration(stale=True)
        servers = [{"Suffrage": 0 if each.voter else 1, "ID": each.id, "Address": each.address} for each in peers]
        meta = Meta(
            id=f"1-{index}-{int(self._clock.wall() * 1000)}",
            index=index,
            term=1,
            configuration={"Servers": servers},
            configuration_index=configuration_index,
        )
        # The archive begins with the size of the state, so the whole state is first written to a temporary file.
        file = await _open_scratch_file()
        write = SyncingWriter(file).write
        try:
            for piece in write_state(contents, index):
                meta.size += len(piece)
                await _threads.run(write, piece)
                await self._time_slices.next()
        except BaseException:
            await _threads.clean_up(file.close)
            raise
        pieces = self._compressed(file, meta)
        # The generator may never be started, and then cannot close the file itself.
        weakref.finalize(pieces, file.close)
        return SavedSnapshot(index, read, pieces)

    async def _compressed(self, file: IO[bytes], meta: Meta) -> AsyncGenerator[bytes]:
        async with _closing(file):
            writer = ArchiveWriter(int(self._clock.wall()))
            yield writer.begin(meta)
            await _threads.run(file.seek, 0)
            while piece := await _threads.run(file.read, PIECE_BYTES):
                yield await _threads.run(writer.write, piece)
            yield writer.end()

    # Restoring

    async def restore(self, archive: AsyncIterator[bytes], config: RuntimeConfig | None = None) -> list[str]:
        """Replaces the replicated state with the state in ``archive``, and returns warnings for the operator.

        ``config`` is this server's configuration. It decides whether the new state needs a CA root.

        Raises DecodeError for a corrupt archive, and other PyconsulErrors. After an error nothing has changed, except
        after LeadershipLostError, which leaves the outcome unknown.
        """
        async with _closing(await _open_scratch_file()) as file:
            spool, summary = RestoreSpool(file, self._consensus.store.parts, _threads, self._time_slices), _Summary()
            try:
                async for rows in self._rows(archive, summary):
                    summary.note(rows)
                    await spool.add(rows)
            except DecodeError:
                async for _ in archive:
                    pass  # Read the rest, because a client that is still uploading could miss the error.
                raise
            finally:
                await spool.written()
            if config is not None and self._needs_root(config, summary):
                await spool.add([(CA, await new_ca(normalize_names(config.connect.ca_config), self._clock.wall()))])
            summary.compare_autopilot(self._consensus.store.autopilot.config)
            restore = _Restore(self._consensus, self._clock)
            await self._consensus.announce_restore(restore.id, summary.size, spool.size)
            try:
                async for kind, piece in spool.pieces():
                    await restore.add(kind, piece)
                    await self._time_slices.next()
                await restore.finish(summary)
            except BaseException:
                await asyncio.shield(restore.abort())
                raise
        return summary.warnings

    def _needs_root(self, config: RuntimeConfig, summary: _Summary) -> bool:
        """Returns whether the restored state is a primary datacenter's, but lacks the CA root that marks it as such."""
        store = self._consensus.store
        if summary.has_ca or not is_unconfirmed(config):
            return False
        return keeps_own_data(config, store) or summary.bootstrap_index not in (0, store.acl.bootstrap_index)

    async def _rows(self, archive: AsyncIterator[bytes], summary: _Summary) -> AsyncIterator[list[Row]]:
        """Decodes an archive, and yields its rows in batches.

        After the last batch, ``summary`` has the archive's size, indexes and warnings. Raises DecodeError.
        """
        outer, inner = ArchiveReader(), StateReader()
        rows: list[Row] = []
        size = 0
        async for data in archive:
            for at in range(0, len(data), READ_BYTES):
                for state in outer.feed(data[at : at + READ_BYTES]):
                    for begin in range(0, len(state), STEP_BYTES):
                        rows += inner.feed(state[begin : begin + STEP_BYTES])
                        await self._time_slices.next()
                    size += len(state)
                    summary.size += len(state)
                    if size >= PIECE_BYTES:
                        yield rows
                        rows, size = [], 0
        meta = outer.end()
        async for row in in_steps(inner.end(drops_unknown_fields=meta.drop_unknown_fields is True)):
            rows.append(row)
            if len(rows) >= ROWS_MAX:
                yield rows
                rows = []
        yield rows
        summary.index, summary.key_index = max(meta.index, inner.index), inner.key_index
        summary.warnings = inner.warnings


@asynccontextmanager
async def _closing(file: IO[bytes]) -> AsyncIterator[IO[bytes]]:
    """Yields a temporary file, and afterwards frees its disk space and closes it in a thread."""

    def close() -> None:
        with file:
            free(Files(), file.fileno())

    try:
        yield file
    finally:
        await _threads.clean_up(close)


@dataclass(slots=True)
class _Summary:
    """What a restore learns about a snapshot while it decodes the archive.

    ``index`` is the snapshot's highest index, and ``key_index`` the index of its last KV change. ``warnings`` are for
    the operator. ``size`` is the number of uncompressed bytes. It exceeds the size of the state in memory, because the
    archive spells out the names of all fields.
    """

    size: int = 0
    index: int = 0
    key_index: int = 0
    warnings: list[str] = field(default_factory=list)
    has_ca: bool = False
    bootstrap_index: int = 0
    autopilot: AutopilotConfig | None = None

    def note(self, rows: list[Row]) -> None:
        for kind, value in rows:
            if kind == CA:
                self.has_ca = True
            elif kind == INDEX_TABLE and value[0] == BOOTSTRAP:
                self.bootstrap_index = value[1]
            elif kind == AUTOPILOT:
                self.autopilot = value

    def compare_autopilot(self, present: AutopilotConfig | None) -> None:
        """Adds a warning for each changed autopilot setting that decides whether a stopped server keeps its vote."""
        if present is not None and self.autopilot is not None:
            old, new = present.serialize(), self.autopilot.serialize()
            for name, flag in (("MinQuorum", "min-quorum"), ("CleanupDeadServers", "cleanup-dead-servers")):
                before, after = str(old[name]).lower(), str(new[name]).lower()
                if before != after:
                    self.warnings.append(
                        f"autopilot's {name} is now the snapshot's {after}. If {before} suits this cluster better, "
                        f"run: pyconsul operator autopilot set-config -{flag}={before}"
                    )


class _Restore:
    """The writer of one restore's pieces to the Raft log, in rounds that are as large as the disks and links allow."""

    def __init__(self, consensus: ConsensusApi, clock: Clock) -> None:
        self._consensus = consensus
        self._clock = clock
        self.id = consensus.store.timeline.after_restore(random_uuid())
        self._pieces = 0
        self._round: list[tuple[RestorePiece, asyncio.Future[bool | PyconsulError]]] = []
        self._round_bytes = self._allowed_bytes = 0
        self._fastest_seconds = math.inf

    async def add(self, kind: int, rows: bytes) -> None:
        piece = RestorePiece(self.id, self._pieces, kind, rows)
        self._pieces += 1
        outcome: asyncio.Future[bool | PyconsulError] = asyncio.get_running_loop().create_future()
        self._consensus.submit(piece, outcome.set_result)
        self._round.append((piece, outcome))
        self._round_bytes += len(rows)
        if self._round_bytes >= self._allowed_bytes or len(self._round) >= ROUND_PIECES_MAX:
            await self._end_round()

    async def _end_round(self) -> None:
        """Waits until the round's pieces are applied, and sizes the next round by how long that took."""
        began = self._clock.monotonic()
        for piece, outcome in self._round:
            result = await asyncio.shield(outcome)
            if isinstance(result, PyconsulError):
                raise detached(result)
            # A piece has no effect if it overtakes an earlier piece on the way to the leader, so it is sent again.
            if not result and not await self._consensus.write(piece):
                raise CallerError(RESTORE_ABORTED, 500)
        seconds = self._clock.monotonic() - began
        self._fastest_seconds = min(self._fastest_seconds, seconds)
        is_slow = seconds > 2 * self._fastest_seconds + ROUND_SECONDS
        self._allowed_bytes = self._round_bytes // 2 if is_slow else min(2 * self._round_bytes, ROUND_BYTES_MAX)
        self._round, self._round_bytes = [], 0

    async def finish(self, summary: _Summary) -> None:
        if not self._pieces:
            raise DecodeError("the snapshot holds nothing, not even its own server")
        await self._end_round()
        if not await self._consensus.write(RestoreEnd(self.id, self._pieces, summary.index, summary.key_index)):
            raise CallerError(RESTORE_ABORTED, 500)

    async def abort(self) -> None:
        """Tells the servers to discard the pieces that they have received.

        A failure to do so is ignored: it must not replace the error that ended the restore, and the leader gives up an
        abandoned restore by itself.
        """
        if self._pieces:
            with suppress(PyconsulError):
                await self._consensus.write(RestoreEnd(self.id))
