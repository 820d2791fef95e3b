"""Snapshot save and restore, in Consul's archive format.

A restore goes through the Raft log in pieces. They build a new state beside the current one, and one last entry swaps
the two. So every server has either the old state or the new one, whatever fails in between. Only a few pieces are in
memory at a time.
"""

from __future__ import annotations

import asyncio
import tempfile
import weakref
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import IO, Any

from pyconsul.config.ca import normalize_names
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.server.backend import ConsensusApi, ReadMode, SavedSnapshot
from pyconsul.server.ca import new_ca
from pyconsul.state.acl import BOOTSTRAP
from pyconsul.state.archive.container import PIECE_BYTES, ArchiveReader, ArchiveWriter, Meta
from pyconsul.state.archive.state_reader import Row, StateReader
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.fsm.commands import RestoreEnd, RestorePiece
from pyconsul.state.fsm.state_stream import decode_rows, encode_rows
from pyconsul.state.own_data import is_unconfirmed, keeps_own_data
from pyconsul.state.store import CA, INDEX_TABLE
from pyconsul.storage.files import Files
from pyconsul.storage.large_files import SyncingWriter, free
from pyconsul.system.clock import Clock, random_uuid
from pyconsul.system.time_slices import TimeSlices, in_steps
from pyconsul.system.work_thread import WorkThread

READ_BYTES = 16_384
"""Compressed bytes per read: they may expand a thousandfold."""
STEP_BYTES = 16_384
"""Uncompressed bytes per time slice: several hundred records."""
ROWS_MAX = 256
"""Rows per log entry, so that applying one does not block the event loop."""
RESTORE_ABORTED = "another snapshot is being restored, or the leader gave this one up: try again"

_threads = WorkThread("snapshot_archives", 4)


def _scratch_file() -> IO[bytes]:
    """Raises CallerError."""
    try:
        return tempfile.TemporaryFile()
    except OSError as error:
        why = f"no temporary file can be made: {error.strerror or error}. Set TMPDIR to a folder with space"
        raise CallerError(why, 500) from error


class Archives:
    """Saves and restores snapshots for one HTTP API."""

    def __init__(self, consensus: ConsensusApi, clock: Clock, time_slices: TimeSlices) -> None:
        self._consensus = consensus
        self._clock = clock
        self._time_slices = time_slices

    # Saving

    async def save(self, mode: ReadMode) -> SavedSnapshot:
        """A point-in-time snapshot. Raises PyconsulError if there is no leader, and OSError if a disk is full."""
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
        # The archive begins with the size of the state.
        file = await _threads.run(_scratch_file)
        write = SyncingWriter(file).write
        try:
            for piece in write_state(contents, index):
                meta.size += len(piece)
                await _threads.run(write, piece)
                await self._time_slices.next()
        except BaseException:
            await _threads.run(file.close)
            raise
        pieces = self._compressed(file, meta)
        weakref.finalize(pieces, file.close)  # the generator may never be started
        return SavedSnapshot(index, read, pieces)

    async def _compressed(self, file: IO[bytes], meta: Meta) -> AsyncGenerator[bytes, None]:
        async with _closing(file):
            writer = ArchiveWriter(int(self._clock.wall()))
            yield writer.begin(meta)
            await _threads.run(file.seek, 0)
            while piece := await _threads.run(file.read, PIECE_BYTES):
                yield await _threads.run(writer.write, piece)
            yield writer.end()

    # Restoring

    async def restore(self, archive: AsyncIterator[bytes], config: RuntimeConfig | None = None) -> list[str]:
        """Replaces the state. Returns warnings for the operator. ``config``: this server's.

        Raises DecodeError for a corrupt archive, and other PyconsulErrors. Then nothing has changed, except after
        LeadershipLostError, which leaves the outcome unknown.
        """
        async with _closing(await _threads.run(_scratch_file)) as file:
            write = SyncingWriter(file).write
            async for data in archive:
                await _threads.run(write, data)
            async for _ in self._rows(file, _Summary()):
                pass  # a dry run validates the whole archive
            restore, summary = _Restore(self._consensus), _Summary()
            try:
                async for row in self._rows(file, summary):
                    summary.note(row)
                    await restore.add(row)
                if config is not None and self._needs_root(config, summary):
                    made = await new_ca(normalize_names(config.connect.ca_config), self._clock.wall())
                    await restore.add((CA, made))
                await restore.finish(summary)
            except BaseException:
                await asyncio.shield(restore.abort())
                raise
        return summary.warnings

    def _needs_root(self, config: RuntimeConfig, summary: _Summary) -> bool:
        """Whether the new state is that of a primary datacenter, and lacks the CA root that marks it as such."""
        store = self._consensus.store
        if summary.has_ca or not is_unconfirmed(config):
            return False
        return keeps_own_data(config, store) or summary.bootstrap_index not in (0, store.acl.bootstrap_index)

    async def _rows(self, file: IO[bytes], summary: _Summary) -> AsyncIterator[Row]:
        """The rows of an archive; ``summary`` is complete at the end. Raises DecodeError."""
        outer, inner = ArchiveReader(), StateReader()
        await _threads.run(file.seek, 0)
        while data := await _threads.run(file.read, READ_BYTES):
            for state in outer.feed(data):
                for begin in range(0, len(state), STEP_BYTES):
                    for row in inner.feed(state[begin : begin + STEP_BYTES]):
                        yield row
                    await self._time_slices.next()
        index = outer.end().index
        async for row in in_steps(inner.end()):
            yield row
        summary.index, summary.key_index, summary.warnings = max(index, inner.index), inner.key_index, inner.warnings


@asynccontextmanager
async def _closing(file: IO[bytes]) -> AsyncIterator[IO[bytes]]:
    """Frees a temporary file in a thread."""

    def close() -> None:
        with file:
            free(Files(), file.fileno())

    try:
        yield file
    finally:
        await _threads.run(close)


@dataclass(slots=True)
class _Summary:
    """A summary of a snapshot: its highest index, the index of the last KV change, and warnings for the operator."""

    index: int = 0
    key_index: int = 0
    warnings: list[str] = field(default_factory=list)
    has_ca: bool = False
    bootstrap_index: int = 0

    def note(self, row: Row) -> None:
        kind, value = row
        if kind == CA:
            self.has_ca = True
        elif kind == INDEX_TABLE and value[0] == BOOTSTRAP:
            self.bootstrap_index = value[1]


class _Restore:
    """Writes the pieces of one restore to the log."""

    def __init__(self, consensus: ConsensusApi) -> None:
        self._consensus = consensus
        self._id = random_uuid()
        self._pieces = 0
        self._rows: dict[int, list[Any]] = {}
        """Batched by kind: the archive interleaves nodes, services and checks, and each piece costs a Raft round
        trip.
        """

    async def add(self, row: Row) -> None:
        kind, value = row
        rows = self._rows.setdefault(kind, [])
        rows.append(value)
        if len(rows) == ROWS_MAX:
            await self._send(kind)

    async def _send(self, kind: int) -> None:
        for payload in encode_rows(self._rows.pop(kind)):
            decode_rows(payload, self._consensus.store.parts[kind])  # validate: the log keeps it for good
            piece = RestorePiece(self._id, self._pieces, kind, payload)
            self._pieces += 1
            if not await self._consensus.write(piece):
                raise CallerError(RESTORE_ABORTED, 500)

    async def finish(self, summary: _Summary) -> None:
        for kind in list(self._rows):
            await self._send(kind)
        if not self._pieces:
            raise DecodeError("the snapshot holds nothing, not even its own server")
        if not await self._consensus.write(RestoreEnd(self._id, self._pieces, summary.index, summary.key_index)):
            raise CallerError(RESTORE_ABORTED, 500)

    async def abort(self) -> None:
        """Its own failure must not replace the restore's error. The leader gives up an abandoned restore, too."""
        if self._pieces:
            with suppress(PyconsulError):
                await self._consensus.write(RestoreEnd(self._id))
