"""How the pieces of a restore get into the log."""

import asyncio
import errno
import random
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any

import msgpack
import pytest

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, DecodeError, LeadershipLostError, PyconsulError
from pyconsul.server.backend import result_of
from pyconsul.server.backups import archives
from pyconsul.state.archive import kinds
from pyconsul.state.archive.container import ArchiveWriter, Meta
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, KVSet, RestoreEnd, RestorePiece
from pyconsul.state.store import CA, Store
from pyconsul.storage.large_files import SyncingWriter
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.config import agent_config
from tests.unit.state.archive.harness import DATA, contents_of

pytestmark = [pytest.mark.storage, pytest.mark.virtual_time]

KEYS = 64
"""Each fills a piece."""
VALUE = random.Random(1).randbytes(50_000)
"""Incompressible, because pieces are compressed."""
WRITES = 3
"""So many writes take them to the temporary file."""


class BatchingLog:
    """Commits what was submitted within a sync together. ``seconds_per_entry``: as on a thin link."""

    def __init__(self, seconds_per_entry: float = 0.0) -> None:
        self.machine = StateMachine(Store())
        self.batches: list[list[Command[Any]]] = []
        self.reorders = False
        self.lost_piece = -1
        self.before_commit: Callable[[Command[Any]], None] = lambda _: None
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

    def apply(self, command: Command[Any]) -> Any:
        return self.machine.apply(self.machine.applied_index + 1, command)

    def _send(self) -> None:
        batch, self._queue = self._queue[:: -1 if self.reorders else 1], []
        self.batches.append([command for command, _ in batch])
        asyncio.get_running_loop().call_later(len(batch) * self._seconds_per_entry, self._commit, batch)

    async def announce_restore(self, id_: str, state_bytes: int, log_bytes: int) -> None:
        pass

    def _commit(self, batch: list[tuple[Command[Any], Callable[[Any], None]]]) -> None:
        for command, done in batch:
            self.before_commit(command)
            is_lost = isinstance(command, RestorePiece) and command.number == self.lost_piece
            done(LeadershipLostError() if is_lost else self.apply(command))


class ScratchDisk:
    """Replaces the threads that use the temporary file. One of the writes to it may be slow, or fail."""

    def __init__(self) -> None:
        self.slow_write = self.failing_write = -1
        self.begun = self.pending = self.pending_max = 0

    async def run(self, work: Callable[..., Any], *arguments: Any) -> Any:
        if isinstance(getattr(work, "__self__", None), SyncingWriter):
            number = self.begun
            self.begun += 1
            self.pending += 1
            self.pending_max = max(self.pending_max, self.pending)
            await asyncio.sleep(60 if number == self.slow_write else 0)
            self.pending -= 1
            if number == self.failing_write:
                raise OSError(errno.ENOSPC, "No space left on device")
        return work(*arguments)

    clean_up = run


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> ScratchDisk:
    monkeypatch.setattr(archives, "_threads", disk := ScratchDisk())
    return disk


async def restore(log: Any, last_record: bytes = b"", config: RuntimeConfig | None = None, keys: int = KEYS) -> None:
    pack = msgpack.Packer(use_bin_type=False).pack
    records = (bytes([kinds.KEY]) + pack({"Key": f"k{number}", "Value": VALUE}) for number in range(keys))
    state = pack({"LastIndex": 5}) + b"".join(records) + last_record
    writer = ArchiveWriter(0)
    await restore_archive(
        log, writer.begin(Meta(index=5, size=len(state))) + writer.write(state) + writer.end(), config
    )


async def restore_archive(log: Any, archive: bytes, config: RuntimeConfig | None) -> None:
    async def upload() -> AsyncIterator[bytes]:
        yield archive

    clock: Any = SimpleNamespace(monotonic=asyncio.get_running_loop().time, wall=SystemClock().wall)
    await archives.Archives(log, clock, TimeSlices(SystemClock())).restore(upload(), config)


def keys_in(log: BatchingLog) -> int:
    return len(log.store.kv.under(b""))


async def test_the_log_entries_of_a_snapshot_restore_are_written_in_batches() -> None:
    await restore(log := BatchingLog())
    assert keys_in(log) == KEYS and len(log.batches) <= KEYS // 4


async def test_a_restore_on_a_slow_link_queues_few_pieces_ahead_of_other_writes() -> None:
    await restore(log := BatchingLog(seconds_per_entry=0.4))
    assert keys_in(log) == KEYS and max(map(len, log.batches)) <= 5


async def test_a_restore_completes_although_its_pieces_are_reordered() -> None:
    log = BatchingLog()
    log.reorders = True
    await restore(log)
    assert keys_in(log) == KEYS


async def test_a_lost_chunk_aborts_a_snapshot_restore_and_restores_no_keys() -> None:
    log = BatchingLog()
    log.lost_piece = 20
    with pytest.raises(PyconsulError):
        await restore(log)
    assert isinstance(log.batches[-1][-1], RestoreEnd) and log.store.restoring is None and keys_in(log) == 0


async def test_a_restore_with_an_invalid_last_record_appends_nothing_to_the_raft_log() -> None:
    log = BatchingLog()
    with pytest.raises(DecodeError):
        await restore(log, bytes([kinds.TOMBSTONE]) + msgpack.packb({"Key": 5, "ModifyIndex": 1}))
    assert log.batches == []


@pytest.mark.parametrize("cause", ["abort", "another restore"])
@pytest.mark.parametrize("before", ["a piece", "the end"])
async def test_an_interrupted_restore_reports_failure_and_keeps_the_old_state(before: str, cause: str) -> None:
    log = BatchingLog()
    log.apply(KVSet(b"old", b""))

    def interrupt(command: Any) -> None:
        if isinstance(command, RestoreEnd) or (before == "a piece" and command.number == KEYS // 2):
            log.before_commit = lambda _: None
            first = log.batches[0][0]
            log.apply(RestoreEnd(command.id) if cause == "abort" else RestorePiece("other", 0, first.kind, first.rows))

    log.before_commit = interrupt
    with pytest.raises(CallerError, match=archives.RESTORE_ABORTED) as raised:
        await restore(log)
    assert raised.value.status == 500
    assert [entry.key for entry in log.store.kv.under(b"")] == [b"old"]
    assert (log.store.restoring is not None) == (cause == "another restore")


@pytest.mark.parametrize("number", range(WRITES))
async def test_a_slow_write_to_the_temporary_file_loses_no_keys(disk: ScratchDisk, number: int) -> None:
    disk.slow_write = number
    await restore(log := BatchingLog())
    assert keys_in(log) == KEYS
    assert (disk.begun, disk.pending_max) == (WRITES, 1)  # each pending write holds its data in memory


@pytest.mark.parametrize("number", range(WRITES))
async def test_a_failed_write_to_the_temporary_file_fails_the_restore(disk: ScratchDisk, number: int) -> None:
    disk.failing_write = number
    with pytest.raises(OSError, match="No space left"):
        await restore(log := BatchingLog())
    assert log.batches == []


@pytest.mark.parametrize(
    ("primary", "bootstrap_index", "gets_root"), [("dc2", 3, True), ("dc2", 0, False), ("", 3, False)]
)
async def test_restoring_bootstrapped_acls_creates_a_ca_root_only_in_a_secondary_datacenter(
    primary: str, bootstrap_index: int, gets_root: bool
) -> None:
    record = bytes([kinds.LEGACY_BOOTSTRAP]) + msgpack.packb({"ModifyIndex": bootstrap_index})
    await restore(log := BatchingLog(), record, agent_config(primary_datacenter=primary), keys=1)
    assert (log.store.ca.current is not None) == gets_root


async def test_a_restore_in_a_secondary_datacenter_creates_a_ca_root_only_if_the_archive_has_none() -> None:
    config = agent_config(primary_datacenter="dc2")
    archive = (DATA / "consul116.snap").read_bytes()
    [ca] = contents_of(archive).rows[CA]
    await restore_archive(log := BatchingLog(), archive, None)
    await restore_archive(log, archive, config)
    assert log.store.ca.current.roots == ca.roots
    await restore(log, config=config, keys=1)
    [root] = log.store.ca.current.roots
    assert root not in ca.roots
