"""Saves the state as an archive of Consul, and restores one.

A new state goes through the log piece by piece, beside the one in use, and takes its place by one last entry. So all
servers have the old state or the new one, whatever happens in between. Nothing here holds more than a few pieces.
"""

from __future__ import annotations

import asyncio
import tempfile
import weakref
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import IO, Any, NamedTuple

from pyconsul.config.authority import normal_names
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, DecodeError
from pyconsul.server.authority import first_authority
from pyconsul.server.backend import ConsensusApi, ReadMeta, ReadMode
from pyconsul.server.secondary.own_data import is_unconfirmed, keeps_own_data
from pyconsul.state.acl import BOOTSTRAP
from pyconsul.state.archive.container import PIECE_BYTES, ArchiveReader, ArchiveWriter, Meta
from pyconsul.state.archive.state_reader import Row, StateReader
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.fsm.commands import RestoreEnd, RestorePiece
from pyconsul.state.fsm.state_stream import decode_rows, encode_rows
from pyconsul.state.store import AUTHORITY, MARKS
from pyconsul.storage.files import Files
from pyconsul.storage.large_files import GentleWriter, free
from pyconsul.system.clock import Clock, random_uuid
from pyconsul.system.time_slices import Turns

READ_BYTES = 16_384
"""So much of a packed archive is read at once: up to a thousand times as much when it is unpacked."""
STEP_BYTES = 16_384
"""One step handles so much of an unpacked state: several hundred records."""
ROWS_MAX = 256
"""One entry in the log has up to so many rows: it shall not keep the event loop busy for long."""
ANOTHER = "another snapshot is being restored, or the leader gave this one up: try again"


class Saved(NamedTuple):
    """``last_index``: the largest one in the state. ``pieces``: the archive."""

    last_index: int
    meta: ReadMeta
    pieces: AsyncGenerator[bytes, None]


def _scratch_file() -> IO[bytes]:
    """Raises CallerError."""
    try:
        return tempfile.TemporaryFile()
    except OSError as error:
        why = f"no temporary file can be made: {error.strerror or error}. Set TMPDIR to a folder with space"
        raise CallerError(why, 500) from error


class Archives:
    """Belongs to one HTTP API."""

    def __init__(self, consensus: ConsensusApi, clock: Clock, turns: Turns) -> None:
        self._consensus = consensus
        self._clock = clock
        self._turns = turns

    # Saving

    async def save(self, mode: ReadMode) -> Saved:
        """The state at this moment. Raises PyconsulError if there is no leader, and OSError if a disk is full."""
        read = await self._consensus.read(mode)
        store = self._consensus.store
        contents, index = store.freeze(), store.applied_index + store.shift
        peers, configuration_index = await self._consensus.raft_configuration(stale=True)
        servers = [{"Suffrage": 0 if each.voter else 1, "ID": each.id, "Address": each.address} for each in peers]
        meta = Meta(
            id=f"1-{index}-{int(self._clock.wall() * 1000)}",
            index=index,
            term=1,
            configuration={"Servers": servers},
            configuration_index=configuration_index,
        )
        loop = asyncio.get_running_loop()
        # The archive begins with the size of the state.
        file = await loop.run_in_executor(None, _scratch_file)
        write = GentleWriter(file).write
        try:
            for piece in write_state(contents, index):
                meta.size += len(piece)
                await loop.run_in_executor(None, write, piece)
                await self._turns.next()
        except BaseException:
            await loop.run_in_executor(None, file.close)
            raise
        pieces = self._packed(file, meta)
        weakref.finalize(pieces, file.close)  # nobody may ever ask for the first one
        return Saved(index, read, pieces)

    async def _packed(self, file: IO[bytes], meta: Meta) -> AsyncGenerator[bytes, None]:
        loop = asyncio.get_running_loop()
        async with _closing(file):
            writer = ArchiveWriter(int(self._clock.wall()))
            yield writer.begin(meta)
            await loop.run_in_executor(None, file.seek, 0)
            while piece := await loop.run_in_executor(None, file.read, PIECE_BYTES):
                yield await loop.run_in_executor(None, writer.write, piece)
            yield writer.end()

    # Restoring

    async def restore(self, archive: AsyncIterator[bytes], config: RuntimeConfig | None = None) -> list[str]:
        """Replaces the state. Returns what the operator should know of the new one. ``config``: of this server.

        Raises DecodeError for a damaged archive, and other PyconsulErrors; then nothing has changed, except after
        LeadershipLostError, which leaves that open.
        """
        loop = asyncio.get_running_loop()
        async with _closing(await loop.run_in_executor(None, _scratch_file)) as file:
            write = GentleWriter(file).write
            async for data in archive:
                await loop.run_in_executor(None, write, data)
            async for _ in self._rows(file, _Found()):
                pass  # all of it can be read
            restore, found = _Restore(self._consensus), _Found()
            try:
                async for row in self._rows(file, found):
                    found.note(row)
                    await restore.add(row)
                if config is not None and self._needs_root(config, found):
                    made = await first_authority(normal_names(config.connect.ca_config), self._clock.wall())
                    await restore.add((AUTHORITY, made))
                await restore.finish(found)
            except BaseException:
                await asyncio.shield(restore.give_up())
                raise
        return found.warnings

    def _needs_root(self, config: RuntimeConfig, found: _Found) -> bool:
        """Whether the new state is that of a primary datacenter, and lacks the root certificate that tells so."""
        store = self._consensus.store
        if found.has_authority or not is_unconfirmed(config):
            return False
        return keeps_own_data(config, store) or found.bootstrap_index not in (0, store.acl.bootstrap_index)

    async def _rows(self, file: IO[bytes], found: _Found) -> AsyncIterator[Row]:
        """What an archive holds; ``found`` is complete at the end. Raises DecodeError."""
        loop = asyncio.get_running_loop()
        outer, inner = ArchiveReader(), StateReader()
        await loop.run_in_executor(None, file.seek, 0)
        while data := await loop.run_in_executor(None, file.read, READ_BYTES):
            for state in outer.feed(data):
                for begin in range(0, len(state), STEP_BYTES):
                    for row in inner.feed(state[begin : begin + STEP_BYTES]):
                        yield row
                    await self._turns.next()
        index = outer.end().index
        for row in inner.end():
            yield row
        found.index, found.key_index, found.warnings = max(index, inner.index), inner.key_index, inner.warnings


@asynccontextmanager
async def _closing(file: IO[bytes]) -> AsyncIterator[IO[bytes]]:
    """Frees a temporary file in a thread."""

    def close() -> None:
        with file:
            free(Files(), file.fileno())

    try:
        yield file
    finally:
        await asyncio.get_running_loop().run_in_executor(None, close)


@dataclass(slots=True)
class _Found:
    """What a state says: its largest index, that of the last change of any key, and what its operator should know."""

    index: int = 0
    key_index: int = 0
    warnings: list[str] = field(default_factory=list)
    has_authority: bool = False
    bootstrap_index: int = 0

    def note(self, row: Row) -> None:
        kind, value = row
        if kind == AUTHORITY:
            self.has_authority = True
        elif kind == MARKS and value[0] == BOOTSTRAP:
            self.bootstrap_index = value[1]


class _Restore:
    """The pieces of one new state, in the log."""

    def __init__(self, consensus: ConsensusApi) -> None:
        self._consensus = consensus
        self._id = random_uuid()
        self._pieces = 0
        self._rows: dict[int, list[Any]] = {}
        """By kind. They come mixed, each node with its services and checks, and each piece waits for a majority."""

    async def add(self, row: Row) -> None:
        kind, value = row
        rows = self._rows.setdefault(kind, [])
        rows.append(value)
        if len(rows) == ROWS_MAX:
            await self._send(kind)

    async def _send(self, kind: int) -> None:
        for payload in encode_rows(self._rows.pop(kind)):
            decode_rows(payload, self._consensus.store.parts[kind])  # the log keeps it for good
            piece = RestorePiece(self._id, self._pieces, kind, payload)
            self._pieces += 1
            if not await self._consensus.write(piece):
                raise CallerError(ANOTHER, 500)

    async def finish(self, found: _Found) -> None:
        for kind in list(self._rows):
            await self._send(kind)
        if not self._pieces:
            raise DecodeError("the snapshot holds nothing, not even its own server")
        if not await self._consensus.write(RestoreEnd(self._id, self._pieces, found.index, found.key_index)):
            raise CallerError(ANOTHER, 500)

    async def give_up(self) -> None:
        if self._pieces:
            await self._consensus.write(RestoreEnd(self._id))
