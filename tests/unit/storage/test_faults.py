"""What happens when the file system refuses: full, read-only, failing writes and syncs, short writes."""

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from pyconsul.errors import DiskFullError, InvariantError, StorageError
from pyconsul.raft.messages import Configuration, Entry, HardState, SnapshotMeta
from pyconsul.storage.raft_storage import RaftStorage
from tests.unit.storage.faulty_files import FaultyFiles
from tests.unit.storage.written_logs import ROOT, small_entries

META = SnapshotMeta(2, 1, Configuration())


def opened(segment_bytes: int = 1 << 20) -> tuple[FaultyFiles, RaftStorage]:
    files = FaultyFiles()
    storage = RaftStorage.open(ROOT, files, segment_bytes=segment_bytes)
    storage.save(HardState(1, "me", 0), small_entries(1, 2))
    files.calls.clear()
    return files, storage


def reopened(files: FaultyFiles) -> RaftStorage:
    files._faults.clear()
    files.write_at_most = None
    files.crash()
    return RaftStorage.open(ROOT, files)


def whole_disk(files: FaultyFiles) -> dict[Path, bytes]:
    return {path: files.contents(path) for path in files._names}


def test_a_save_is_one_write_and_one_sync() -> None:
    files, storage = opened()
    storage.save(HardState(1, "me", 2), small_entries(3, 500))
    assert files.calls == ["write", "sync"]


def test_an_empty_save_does_no_io() -> None:
    files, storage = opened()
    storage.save(HardState(1, "me", 0), [])
    storage.save(None, [])
    assert files.calls == []


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EDQUOT])
@pytest.mark.parametrize("short", [None, 1, 17, 60])
def test_a_save_on_a_full_disk_changes_nothing_and_can_be_retried(code: int, short: int | None) -> None:
    files, storage = opened()
    before = whole_disk(files)
    for attempt in range(3):
        files.write_at_most = short
        files.fail("write", code, after=0 if short is None else attempt)
        with pytest.raises(DiskFullError, match="make room on the disk"):
            storage.save(HardState(2, "you", 2), small_entries(3, 9))
        assert whole_disk(files) == before
        assert storage.last_index == 2
    assert storage.failed is None
    files.write_at_most = None
    storage.save(HardState(3, "you", 2), small_entries(2, 9, term=3))
    assert reopened(files).recovered.entries == small_entries(1, 1) + small_entries(2, 9, term=3)


@pytest.mark.parametrize("name", ["create", "write", "rename"])
def test_a_save_that_hits_a_full_disk_at_a_segment_rollover_changes_nothing_and_can_be_retried(name: str) -> None:
    files, storage = opened(segment_bytes=100)
    before = whole_disk(files)
    for _ in range(3):
        files.fail(name, errno.ENOSPC)
        with pytest.raises(DiskFullError):
            storage.save(HardState(2, "you", 2), small_entries(3, 9))
        assert whole_disk(files) == before
    storage.save(HardState(2, "you", 2), small_entries(3, 9))
    storage = reopened(files)
    assert storage.recovered.entries == small_entries(1, 9)
    assert storage.recovered.hard_state == HardState(2, "you", 2)


def test_a_save_that_hits_a_full_disk_just_after_a_segment_rollover_does_not_break_later_saves() -> None:
    files, storage = opened(segment_bytes=100)
    files.fail("write", errno.ENOSPC, after=2)  # the segment, and log-end
    with pytest.raises(DiskFullError):
        storage.save(HardState(2, "you", 2), small_entries(3, 9))
    storage.save(HardState(3, "", 2), small_entries(3, 4))
    storage = reopened(files)
    assert storage.recovered.entries == small_entries(1, 4)
    assert storage.recovered.hard_state == HardState(3, "", 2)


@pytest.mark.parametrize(
    ("name", "code"),
    [
        ("write", errno.EIO),
        ("write", errno.EROFS),
        ("write", errno.EFBIG),
        ("sync", errno.EIO),
        ("sync", errno.ENOSPC),
    ],
)
def test_a_failed_write_or_sync_ends_all_writing(name: str, code: int) -> None:
    files, storage = opened()
    files.fail(name, code)
    with pytest.raises(StorageError, match=f"cannot {name}.*{os.strerror(code)}") as caught:
        storage.save(HardState(2, "you", 2), small_entries(3, 9))
    assert not isinstance(caught.value, DiskFullError)
    files.calls.clear()
    refused: list[Callable[[], object]] = [
        lambda: storage.save(HardState(2, "you", 2), small_entries(3, 9)),
        lambda: storage.save(None, []),
        lambda: storage.snapshots.create(META),
        lambda: storage.snapshots.receive(META, 0, b"data"),
    ]
    for attempt in refused:
        with pytest.raises(StorageError, match="no further writes until the process is restarted"):
            attempt()
    assert files.calls == []
    assert storage.failed is not None
    storage.close()
    assert "write" not in files.calls
    assert reopened(files).recovered.entries == small_entries(1, 2)


@pytest.mark.parametrize("name", ["truncate", "sync"])
def test_failed_rollback_of_a_partial_write_on_a_full_disk_disables_writes(name: str) -> None:
    files, storage = opened()
    files.write_at_most = 10
    files.fail("write", errno.ENOSPC, after=1)
    files.fail(name, errno.EIO)
    with pytest.raises(StorageError, match="cannot cut off an unfinished write") as caught:
        storage.save(None, small_entries(3, 9))
    assert not isinstance(caught.value, DiskFullError)
    assert storage.failed is not None
    assert reopened(files).recovered.entries == small_entries(1, 2)


@pytest.mark.parametrize("name", ["sync", "sync_dir"])
def test_a_failed_sync_of_a_new_segment_ends_all_writing(name: str) -> None:
    files, storage = opened(segment_bytes=100)
    files.fail(name, errno.EIO)
    with pytest.raises(StorageError):
        storage.save(None, small_entries(3, 9))
    with pytest.raises(StorageError, match="until the process is restarted"):
        storage.save(None, small_entries(3, 9))
    assert reopened(files).recovered.entries == small_entries(1, 2)


def test_short_writes_are_continued() -> None:
    files, storage = opened()
    files.write_at_most = 7
    storage.save(HardState(1, "me", 2), small_entries(3, 9))
    assert reopened(files).recovered.entries == small_entries(1, 9)


def test_write_that_accepts_zero_bytes_marks_the_storage_as_failed() -> None:
    files, storage = opened()
    files.write_at_most = 0
    with pytest.raises(StorageError, match="accepts no more data"):
        storage.save(HardState(1, "me", 2), small_entries(3, 9))
    assert storage.failed is not None


@pytest.mark.parametrize("name", ["make_dir", "lock"])
def test_a_read_only_file_system_fails_the_start(name: str) -> None:
    files = FaultyFiles()
    files.fail(name, errno.EROFS)
    with pytest.raises(StorageError, match=f"{ROOT}.*{os.strerror(errno.EROFS)}"):
        RaftStorage.open(ROOT, files)


@pytest.mark.parametrize("name", ["create", "write", "rename"])
def test_a_full_disk_fails_the_first_start(name: str) -> None:
    files = FaultyFiles()
    files.fail(name, errno.ENOSPC)
    with pytest.raises(DiskFullError):
        RaftStorage.open(ROOT, files)
    assert RaftStorage.open(ROOT, files).recovered.entries == []


@pytest.mark.parametrize("name", ["read", "names", "open", "sync", "sync_dir"])
def test_an_io_error_fails_the_start(name: str) -> None:
    files, _ = opened()
    files.kill()
    files.fail(name, errno.EIO)
    with pytest.raises(StorageError, match=os.strerror(errno.EIO)):
        RaftStorage.open(ROOT, files)
    assert reopened(files).recovered.entries == small_entries(1, 2)


def test_full_disk_does_not_prevent_reopening_an_existing_log() -> None:
    files, _ = opened()
    files.kill()
    files.fail("write", errno.ENOSPC)
    storage = RaftStorage.open(ROOT, files)
    assert storage.recovered.entries == small_entries(1, 2)
    assert storage.failed is None
    storage.save(None, small_entries(3, 3))
    assert reopened(files).recovered.entries == small_entries(1, 3)


def test_close_on_a_full_disk_succeeds_and_loses_nothing() -> None:
    files, storage = opened()
    files.fail("write", errno.ENOSPC)
    storage.close()
    storage = reopened(files)
    assert storage.recovered.entries == small_entries(1, 2)
    assert storage.recovered.torn_bytes == 0


def test_io_error_on_close_is_raised_and_the_lock_is_released() -> None:
    files, storage = opened()
    files.fail("sync", errno.EIO)
    with pytest.raises(StorageError):
        storage.close()
    storage.close()
    files._faults.clear()
    assert RaftStorage.open(ROOT, files).recovered.entries == small_entries(1, 2)


def test_a_failed_file_removal_during_compaction_marks_the_storage_as_failed() -> None:
    files, storage = opened(segment_bytes=100)
    storage.save(None, small_entries(3, 9))
    storage.snapshots.create(SnapshotMeta(9, 1, Configuration())).commit()
    files.fail("remove", errno.EIO)
    with pytest.raises(StorageError, match="cannot remove"):
        storage.compact(9)
    assert storage.failed is not None


@pytest.mark.parametrize(
    ("hard_state", "added", "text"),
    [
        (None, small_entries(4, 5), "entries continue the stored log"),
        (None, [*small_entries(3, 3), *small_entries(5, 5)], "consecutive"),
        (None, small_entries(3, 3, term=0), "terms do not go back"),
        (HardState(0, "", 0), [], "the term does not go back"),
        (HardState(1, "me", 3), [], "what is committed is stored"),
    ],
)
def test_inconsistent_entries_or_hard_state_are_refused_before_any_write(
    hard_state: HardState | None, added: list[Entry], text: str
) -> None:
    files, storage = opened()
    with pytest.raises(InvariantError, match=text):
        storage.save(hard_state, added)
    assert files.calls == []


def test_a_snapshot_on_a_full_disk_is_given_up_without_a_trace() -> None:
    for name, after in (("create", 0), ("write", 0), ("write", 1), ("write", 2), ("rename", 0)):
        files, storage = opened()
        before = whole_disk(files)
        files.fail(name, errno.ENOSPC, after=after)
        with pytest.raises(DiskFullError):
            fill(storage)
        assert whole_disk(files) == before
        assert storage.snapshots.newest() is None
        fill(storage)
        newest = reopened(files).snapshots.newest()
        assert newest is not None and newest[0] == META


def fill(storage: RaftStorage) -> None:
    writer = storage.snapshots.create(META)
    writer.write(b"state")
    writer.commit()


@pytest.mark.parametrize(("name", "after"), [("write", 1), ("sync", 0), ("sync_dir", 0), ("rename", 0)])
def test_a_snapshot_on_a_failing_disk_ends_all_writing(name: str, after: int) -> None:
    files, storage = opened()
    files.fail(name, errno.EIO, after=after)
    with pytest.raises(StorageError):
        fill(storage)
    with pytest.raises(StorageError, match="until the process is restarted"):
        storage.save(None, small_entries(3, 3))


def test_a_snapshot_that_reads_back_differently_ends_all_writing() -> None:
    files, storage = opened()
    writer = storage.snapshots.create(META)
    writer.write(b"state")
    [path] = [path for path in files._names if path.name.endswith(".snap.tmp")]
    files.damage(path, len(files.contents(path)) - 1, b"?")
    with pytest.raises(StorageError, match="reads back differently"):
        writer.commit()
    assert storage.failed is not None


def test_full_disk_while_receiving_a_snapshot_restarts_the_transfer_at_offset_zero() -> None:
    files, storage = opened()
    before = whole_disk(files)
    assert storage.snapshots.receive(META, 0, b"abc") == 3
    files.fail("write", errno.ENOSPC)
    with pytest.raises(DiskFullError):
        storage.snapshots.receive(META, 3, b"def")
    assert whole_disk(files) == before
    assert storage.snapshots.receive(META, 3, b"def") == 0


def test_failed_preallocation_is_tolerated_but_an_io_error_is_reported() -> None:
    files = FaultyFiles()  # in memory no room can be reserved
    storage = RaftStorage.open(ROOT, files)
    files.calls.clear()
    storage.save(HardState(1, "me", 0), small_entries(1, 2))
    storage.save(None, small_entries(3, 9))
    assert files.calls == ["reserve", "write", "sync", "write", "sync"]
    files = FaultyFiles()
    storage = RaftStorage.open(ROOT, files)
    files.fail("reserve", errno.EIO)
    with pytest.raises(StorageError, match=r"cannot write to .*: Input/output error"):
        storage.save(HardState(1, "me", 0), small_entries(1, 2))
    assert storage.failed is not None
