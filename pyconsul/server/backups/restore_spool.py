"""Keeps the pieces of a restore in a temporary file, from the validation of an archive until they go to the log."""

import asyncio
import struct
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import IO, Any

from pyconsul.state.archive.state_reader import Row
from pyconsul.state.fsm.state_stream import encode_checked_rows
from pyconsul.state.table import Part
from pyconsul.storage.large_files import SYNC_BYTES, SyncingWriter
from pyconsul.system.time_slices import TimeSlices
from pyconsul.system.work_thread import WorkThread

ROWS_MAX = 256
"""The most rows in one log entry, so that applying the entry does not block the event loop."""

_HEAD = struct.Struct(">BI")  # Precedes each piece in the file: the kind of its rows, and its length.


class RestoreSpool:
    """A temporary file that holds the rows of a restore, encoded as the pieces that will go to the Raft log.

    First ``add`` all rows, then read the ``pieces``. Await ``written`` before the file is closed. ``size`` is the total
    bytes of the pieces.
    """

    def __init__(
        self, file: IO[bytes], parts: Mapping[int, Part], threads: WorkThread, time_slices: TimeSlices
    ) -> None:
        self.size = 0
        self._file = file
        self._parts = parts
        self._threads = threads
        self._time_slices = time_slices
        self._write = SyncingWriter(file).write
        self._unwritten = bytearray()
        self._writing: asyncio.Future[None] | None = None

    async def add(self, rows: Iterable[Row]) -> None:
        """Encodes rows as pieces, and appends the pieces to the spool.

        Raises DecodeError for a row that servers could not read from their logs, and OSError.
        """
        # Archives interleave nodes, services and checks, but a piece holds rows of only one kind.
        by_kind: defaultdict[int, list[Any]] = defaultdict(list)
        for kind, value in rows:
            by_kind[kind].append(value)
        for kind, values in by_kind.items():
            for begin in range(0, len(values), ROWS_MAX):
                for piece in encode_checked_rows(values[begin : begin + ROWS_MAX], self._parts[kind]):
                    self._unwritten += _HEAD.pack(kind, len(piece))
                    self._unwritten += piece
                    self.size += len(piece)
                    await self._time_slices.next()
        if len(self._unwritten) >= SYNC_BYTES:
            await self._flush()

    async def _flush(self) -> None:
        """Starts writing the buffered pieces in a thread, so that decoding goes on while the disk syncs."""
        await self.written()
        data, self._unwritten = bytes(self._unwritten), bytearray()
        self._writing = asyncio.ensure_future(self._threads.run(self._write, data))

    async def written(self) -> None:
        """Waits for the write in progress. Raises OSError."""
        if self._writing is not None:
            await asyncio.shield(self._writing)

    async def pieces(self) -> AsyncIterator[tuple[int, bytes]]:
        """Yields the kind of rows and the bytes of each piece. Raises OSError."""
        await self._flush()
        await self.written()
        await self._threads.run(self._file.seek, 0)
        while batch := await self._threads.run(self._read_batch):
            for piece in batch:
                yield piece

    def _read_batch(self) -> list[tuple[int, bytes]]:
        batch, size = [], 0
        while size < SYNC_BYTES and (head := self._file.read(_HEAD.size)):
            kind, length = _HEAD.unpack(head)
            batch.append((kind, self._file.read(length)))
            size += length
        return batch
