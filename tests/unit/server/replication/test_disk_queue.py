"""The queue of the DiskWriter: what is saved together, in which order jobs run, and what a full disk delays."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.errors import DiskFullError, StorageError
from pyconsul.raft.messages import NORMAL, Entry, HardState
from pyconsul.server.replication import disk_writer
from pyconsul.server.replication.disk_writer import CleanupJob, DiskWriter, Item, PendingSave, merge


class Recorder:
    """The storage and the event loop of a DiskWriter. ``events``: saves, callbacks and jobs in their order."""

    def __init__(self) -> None:
        self.events: list[Any] = []
        self.is_full = False
        self.left_out = SimpleNamespace(sizes={})
        note = self.events.append
        self.writer = DiskWriter(self, self, note, note, lambda full: note("full" if full else "space"))

    def save(self, hard_state: HardState | None, entries: Sequence[Entry]) -> list[Entry]:
        if self.is_full:
            raise DiskFullError("full")
        self.events.append([entry.index for entry in entries])
        return []

    def call_soon_threadsafe(self, function: Callable[..., None], *arguments: object) -> None:
        function(*arguments)

    async def run_in_executor(self, executor: None, function: Callable[..., None], *arguments: object) -> None:
        function(*arguments)

    def batch(self, *indexes: int) -> PendingSave:
        return PendingSave(
            None, [Entry(1, index, NORMAL, b"") for index in indexes], self.job(f"saved {list(indexes)}")
        )

    def job(self, name: str) -> Callable[[], None]:
        return partial(self.events.append, name)


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Recorder:
    """The writer has no thread: ``stop`` runs its loop."""
    with monkeypatch.context() as patch:
        patch.setattr(
            disk_writer.threading, "Thread", lambda target, **_: SimpleNamespace(join=lambda seconds: target())
        )
        return Recorder()


@pytest.mark.parametrize(("following", "expected"), [(3, [1, 2, 3]), (4, [4]), (2, [1, 2]), (1, [1])])
def test_merging_log_batches_drops_the_entries_before_an_index_gap_left_by_a_snapshot(
    disk: Recorder, following: int, expected: list[int]
) -> None:
    _, entries = merge([disk.batch(1, 2), disk.batch(following)])
    assert [entry.index for entry in entries] == expected


def test_consecutive_batches_are_saved_together_but_never_across_a_queued_job(disk: Recorder) -> None:
    queued: list[Item] = [disk.batch(1), disk.batch(2), disk.job("job"), disk.batch(3), disk.job("last job")]
    assert disk.writer.work(queued) is None and queued == []
    assert disk.events == [[1, 2], "saved [1]", "saved [2]", "job", [3], "saved [3]", "last job"]


def test_a_batch_with_nothing_to_save_is_done_even_on_a_full_disk(disk: Recorder) -> None:
    disk.is_full = True
    assert disk.writer.work([disk.batch()]) is None and disk.events == ["saved []"]


def test_the_disk_writer_reports_each_change_between_disk_full_and_space_available_once(disk: Recorder) -> None:
    queued: list[Item] = []
    for index, disk.is_full in enumerate((True, True, False, False, True), 1):
        queued.append(disk.batch(index))
        assert disk.writer.work(queued) == (0.5 if disk.is_full else None)
    assert [event for event in disk.events if event in ("full", "space")] == ["full", "space", "full"]


def test_on_a_full_disk_only_the_jobs_that_free_space_overtake_a_batch(disk: Recorder) -> None:
    disk.is_full = True
    queued: list[Item] = [disk.batch(1), disk.job("job"), CleanupJob(disk.job("cleanup"))]
    disk.writer.work(queued)
    disk.is_full = False
    disk.writer.work(queued)
    assert disk.events == ["full", "cleanup", [1], "space", "saved [1]", "job"]


def test_a_batch_queued_after_the_disk_writer_was_stopped_is_not_saved(disk: Recorder) -> None:
    disk.writer.work([disk.batch(1), None, disk.batch(2)])
    assert disk.events == [[1], "saved [1]"]


async def test_stopping_the_disk_writer_saves_the_queued_batches(disk: Recorder) -> None:
    disk.writer.save(disk.batch(1))
    disk.writer.save(disk.batch(2))
    await disk.writer.stop()
    assert disk.events == [[1, 2], "saved [1]", "saved [2]"] and disk.writer.failure is None


async def test_a_stop_on_a_full_disk_fails_the_writer_and_reports_no_batch_as_saved(disk: Recorder) -> None:
    disk.is_full = True
    disk.writer.save(disk.batch(1))
    await disk.writer.stop()
    error = disk.writer.failure
    assert disk.events == ["full", error]
    assert (type(error), str(error)) == (StorageError, "stopped while the disk was full")


def test_the_error_of_a_full_disk_names_the_copy_from_before_a_recovery(disk: Recorder) -> None:
    disk.is_full, disk.left_out.sizes = True, {Path("left-out-2-9"): 3 << 20}
    disk.writer.work([disk.batch(1)])
    assert disk.writer.full_error == "full; its data from before a recovery is kept in left-out-2-9 (3.0 MiB)"
