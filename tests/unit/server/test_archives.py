"""How the pieces of a restore get into the log."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any

import msgpack
import pytest

from pyconsul.errors import DecodeError, LeadershipLostError, PyconsulError
from pyconsul.server import archives
from pyconsul.server.backend import result_of
from pyconsul.state.archive import kinds
from pyconsul.state.archive.container import ArchiveWriter, Meta
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, RestoreEnd, RestorePiece
from pyconsul.state.store import Store
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices

pytestmark = [pytest.mark.storage, pytest.mark.virtual_time]

KEYS = 64
"""Each fills a piece."""


class BatchingLog:
    """Commits what was submitted within a sync together. ``seconds_per_entry``: as on a thin link."""

    def __init__(self, seconds_per_entry: float = 0.0) -> None:
        self.machine = StateMachine(Store())
        self.batches: list[list[Command[Any]]] = []
        self.reorders = False
        self.lost_piece = -1
        self._seconds_per_entry = seconds_per_entry
        self._queue: list[tuple[Command[Any], Callable[[Any], None]]] = []

    @property
    def store(self) -> Store:
        return self.machine.store

    def submit(self, command: Command[Any], done: Callable[[Any], None]) -> None:
        if not self._queue:
            asyncio.get_running_loop().call_later(0.01, self._send)
        self._queue.append((command, done))

    async def write(self, command: Command[Any]) -> Any:
        return await result_of(lambda done: self.submit(command, done))

    def _send(self) -> None:
        batch, self._queue = self._queue[:: -1 if self.reorders else 1], []
        self.batches.append([command for command, _ in batch])
        asyncio.get_running_loop().call_later(len(batch) * self._seconds_per_entry, self._commit, batch)

    def _commit(self, batch: list[tuple[Command[Any], Callable[[Any], None]]]) -> None:
        for command, done in batch:
            is_lost = isinstance(command, RestorePiece) and command.number == self.lost_piece
            done(LeadershipLostError() if is_lost else self.machine.apply(self.machine.applied_index + 1, command))


async def restore(log: Any, last_record: bytes = b"") -> None:
    pack = msgpack.Packer(use_bin_type=False).pack
    records = (bytes([kinds.KEY]) + pack({"Key": f"k{number}", "Value": bytes(50_000)}) for number in range(KEYS))
    state = pack({"LastIndex": 5}) + b"".join(records) + last_record
    writer = ArchiveWriter(0)

    async def upload() -> AsyncIterator[bytes]:
        yield writer.begin(Meta(index=5, size=len(state))) + writer.write(state) + writer.end()

    clock: Any = SimpleNamespace(monotonic=asyncio.get_running_loop().time)
    await archives.Archives(log, clock, TimeSlices(SystemClock())).restore(upload())


def keys_in(log: BatchingLog) -> int:
    return len(log.store.kv.under(b""))


async def test_many_pieces_share_a_sync() -> None:
    await restore(log := BatchingLog())
    assert keys_in(log) == KEYS and len(log.batches) <= KEYS // 4


async def test_other_writes_wait_behind_few_pieces_on_a_thin_link() -> None:
    await restore(log := BatchingLog(seconds_per_entry=0.4))
    assert keys_in(log) == KEYS and max(map(len, log.batches)) <= 5


async def test_pieces_that_overtake_others_are_sent_again() -> None:
    log = BatchingLog()
    log.reorders = True
    await restore(log)
    assert keys_in(log) == KEYS


async def test_a_lost_piece_aborts_the_restore() -> None:
    log = BatchingLog()
    log.lost_piece = 20
    with pytest.raises(PyconsulError):
        await restore(log)
    assert isinstance(log.batches[-1][-1], RestoreEnd) and log.store.restoring is None and keys_in(log) == 0


async def test_nothing_is_logged_before_the_last_record_is_validated() -> None:
    log = BatchingLog()
    with pytest.raises(DecodeError):
        await restore(log, bytes([kinds.TOMBSTONE]) + msgpack.packb({"Key": 5, "ModifyIndex": 1}))
    assert log.batches == []
