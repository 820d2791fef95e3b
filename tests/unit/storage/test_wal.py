"""The write-ahead log by itself: durability at a restart, preallocation, resets, and the messages of disk errors."""

import errno
from collections.abc import Callable
from pathlib import Path

import pytest

from pyconsul.errors import DiskFullError, InvariantError, StorageError
from pyconsul.raft.messages import CONFIG, NORMAL, Entry, HardState
from pyconsul.storage.files import Guard
from pyconsul.storage.recovery import Replay, replay
from pyconsul.storage.segment import (
    COMMIT_FRAME_BYTES,
    FRAME_BYTES,
    HEADER_BYTES,
    MAX_SEGMENT_BYTES,
    decode_header,
    read_batches,
)
from pyconsul.storage.stored_data import LARGE_BYTES
from pyconsul.storage.wal import Wal
from tests.unit.storage.faulty_files import FaultyFiles
from tests.unit.storage.written_logs import ROOT, small_entries

ROOMY, TINY = 4096, HEADER_BYTES + 1
"""Segment sizes: for all batches of a test, and for one batch each."""


def replayed(files: FaultyFiles) -> Replay:
    return replay(ROOT, files, Guard(), lambda _: None)


def open_log(files: FaultyFiles, segment_bytes: int = ROOMY) -> Wal:
    return Wal(ROOT, files, Guard(), replayed(files), segment_bytes)


def written(segment_bytes: int = ROOMY) -> tuple[FaultyFiles, Wal]:
    """A log with the entries 1 and 2 of term 1."""
    files = FaultyFiles()
    wal = open_log(files, segment_bytes)
    wal.append(HardState(1, "me", 0), small_entries(1, 2))
    files.calls.clear()
    return files, wal


def after_power_cut(files: FaultyFiles) -> Replay:
    files.crash()
    return replayed(files)


# ---- restarts


def test_a_restart_syncs_a_replayed_batch_before_it_appends_another() -> None:
    """The process was killed between write and sync, and the power fails during the restart.

    If the later batch reached the disk without the earlier one, the log would look corrupt.
    """
    files, wal = written()
    files.fail("sync", errno.EIO)
    with pytest.raises(StorageError):
        wal.append(None, small_entries(3, 3))
    files.kill()
    files.fail("write", errno.EIO)
    with pytest.raises(StorageError):
        open_log(files)
    assert after_power_cut(files).entries == small_entries(1, 3)


def test_a_segment_whose_name_was_not_synced_is_durable_after_a_restart() -> None:
    files, wal = written(TINY)
    files.fail("sync_dir", errno.EIO)
    with pytest.raises(StorageError):
        wal.append(None, small_entries(3, 3))
    files.kill()
    open_log(files).append(None, small_entries(3, 3))
    assert after_power_cut(files).entries == small_entries(1, 3)


def test_only_the_last_batch_before_a_clean_stop_is_marked_as_closed() -> None:
    files, wal = written()
    files.kill()
    wal = open_log(files)
    wal.close()
    data = files.contents(wal.segments[-1].path)
    assert [batch.flags for batch in read_batches(data, decode_header(data))] == [0, 0, 0, 1]


def test_a_closed_log_has_no_open_file_and_refuses_entries() -> None:
    files, wal = written(TINY)
    wal.append(None, small_entries(3, 3))
    wal.close()
    wal.close()
    assert files._handles == {}
    files, wal = written()
    wal.close()
    with pytest.raises(InvariantError, match="the log is open"):
        wal.append(None, small_entries(3, 3))


# ---- segments and their size


@pytest.mark.parametrize("size", [HEADER_BYTES, MAX_SEGMENT_BYTES + 1])
def test_a_segment_size_beyond_the_limits_is_refused(size: int) -> None:
    open_log(FaultyFiles(), min(max(size, TINY), MAX_SEGMENT_BYTES))
    with pytest.raises(InvariantError):
        open_log(FaultyFiles(), size)


@pytest.mark.parametrize(("room", "segments"), [(1, 1), (0, 2)])
def test_a_new_segment_begins_when_the_last_one_has_reached_its_size(room: int, segments: int) -> None:
    files, _ = written()
    files, wal = written(replayed(files).end + room)
    wal.append(None, small_entries(3, 3))
    assert len(replayed(files).segments) == segments


def test_segments_are_numbered_from_one_and_name_their_first_index() -> None:
    files, wal = written(TINY)
    wal.append(None, small_entries(3, 3))
    headers = [segment.header for segment in replayed(files).segments]
    assert [(header.serial, header.first_index) for header in headers] == [(1, 1), (2, 1), (3, 3)]


def test_space_is_preallocated_once_so_that_later_batches_do_not_grow_the_file() -> None:
    files = FaultyFiles()
    files.reserves = True
    wal = open_log(files)
    wal.append(None, small_entries(1, 1))
    path = wal.segments[-1].path
    size = len(files.contents(path))
    assert size == replayed(files).end + ROOMY
    for index in range(2, 30):
        wal.append(None, small_entries(index, index))
    assert (files.calls.count("reserve"), len(files.contents(path))) == (1, size)


@pytest.mark.parametrize(("excess", "reservations"), [(0, 1), (1, 2)])
def test_more_space_is_preallocated_only_for_a_batch_that_does_not_fit(excess: int, reservations: int) -> None:
    files = FaultyFiles()
    files.reserves = True
    wal = open_log(files)
    wal.append(None, small_entries(1, 1))
    wal.append(None, [Entry(1, 2, NORMAL, bytes(ROOMY - FRAME_BYTES - COMMIT_FRAME_BYTES + excess))])
    assert files.calls.count("reserve") == reservations


def test_preallocation_that_failed_is_not_tried_again_in_the_same_segment() -> None:
    files, wal = written()
    wal.append(None, [Entry(1, 3, NORMAL, bytes(2 * ROOMY))])
    assert files.calls == ["write", "sync"]


def test_append_returns_only_large_commands_as_entries_whose_data_is_read_from_disk() -> None:
    _, wal = written(TINY)
    sizes = {3: LARGE_BYTES, 4: LARGE_BYTES - 1, 5: LARGE_BYTES + 7}
    added = [Entry(2, index, NORMAL, bytes([index]) * size) for index, size in sizes.items()]
    large = wal.append(None, [*added, Entry(2, 6, CONFIG, bytes(LARGE_BYTES))])
    assert not any(isinstance(each.data, bytes) for each in large)
    read = {Entry(each.term, each.index, each.kind, bytes(each.data)) for each in large}
    assert read == {added[0], added[2]}


# ---- compaction and resets


def test_compaction_reports_the_last_index_of_each_deleted_segment() -> None:
    files, wal = written(TINY)
    for index in (3, 4):
        wal.append(None, small_entries(index, index))
    assert list(wal.compact_in_steps(3)) == [0, 2, 3]
    assert after_power_cut(files).entries == small_entries(4, 4)


def test_a_segment_whose_only_entry_was_overwritten_is_deleted_at_once() -> None:
    _, wal = written(TINY)
    wal.append(None, small_entries(3, 3))
    wal.append(None, small_entries(3, 3, term=2))
    assert list(wal.compact_in_steps(2)) == [0, 2, 2]


@pytest.mark.parametrize("segment_bytes", [TINY, 400])
def test_segments_from_before_a_reset_are_deleted_by_the_next_compaction(segment_bytes: int) -> None:
    files, wal = written(segment_bytes)
    wal.append(None, small_entries(3, 20))
    wal.reset(5, 2)
    wal.append(None, small_entries(6, 6, term=2))
    assert set(wal.compact_in_steps(0)) == {0}
    found = after_power_cut(files)
    assert (len(found.segments), found.base_index, found.entries) == (1, 5, small_entries(6, 6, term=2))


@pytest.mark.parametrize("first", [3, 5])
@pytest.mark.parametrize("last", [5, 6])
def test_entries_that_an_installed_snapshot_covers_are_not_written(first: int, last: int) -> None:
    files, wal = written()
    wal.reset(5, 2)
    wal.append(HardState(2, "you", 5), small_entries(first, last, term=2))
    found = after_power_cut(files)
    assert (found.hard_state, found.base_index, found.entries) == (
        HardState(2, "you", 5),
        5,
        small_entries(6, last, term=2),
    )


@pytest.mark.parametrize("last", [4, 5])
def test_a_batch_that_an_installed_snapshot_covers_completely_costs_no_write(last: int) -> None:
    files, wal = written()
    wal.reset(5, 2)
    assert wal.append(None, small_entries(3, last, term=2)) == []
    assert files.calls == []


@pytest.mark.parametrize("first", [3, 5])
def test_entries_that_contradict_an_installed_snapshot_are_refused(first: int) -> None:
    _, wal = written()
    wal.reset(5, 2)
    with pytest.raises(InvariantError, match="entries agree with the snapshot"):
        wal.append(None, small_entries(first, 5))


# ---- disk errors

Step = Callable[[FaultyFiles, Wal], object]


def restart(files: FaultyFiles, wal: Wal) -> None:
    """After a torn write."""
    path = wal.segments[-1].path
    files.damage(path, len(files.contents(path)), b"torn")
    files.kill()
    open_log(files)


def append(files: FaultyFiles, wal: Wal) -> None:
    wal.segment_bytes = ROOMY
    wal.append(None, small_entries(3, 3))


def rotate(files: FaultyFiles, wal: Wal) -> None:
    wal.append(None, small_entries(3, 3))


def compact(files: FaultyFiles, wal: Wal) -> None:
    list(wal.compact_in_steps(0))


@pytest.mark.parametrize(
    ("step", "full", "broken", "message"),
    [
        (restart, None, "open", "open {last}"),
        (restart, None, "truncate", "cut off the torn end of {last}"),
        (restart, None, "sync", "sync {last}"),
        (restart, None, "sync_dir", "sync {root}"),
        (append, None, "write", "write to {last}"),
        (append, None, "sync", "sync {last}"),
        (append, "write", "truncate", "cut off an unfinished write to {last}"),
        (rotate, None, "create", "create {new}"),
        (rotate, None, "write", "write to {new}"),
        (rotate, None, "sync", "sync {new}"),
        (rotate, None, "rename", "rename {new}"),
        (rotate, None, "sync_dir", "sync {root}"),
        (rotate, "write", "remove", "remove {new}"),
        (compact, None, "remove", "remove {first}"),
    ],
)
def test_a_disk_error_names_the_operation_and_the_file(step: Step, full: str | None, broken: str, message: str) -> None:
    files, wal = written(TINY)
    rotate(files, wal)
    first, *_, last, new = (segment.path for segment in wal.segments)
    files, wal = written(TINY)
    if full:
        files.fail(full, errno.ENOSPC)
    files.fail(broken, errno.EIO)
    with pytest.raises(StorageError) as error:
        step(files, wal)
    assert not isinstance(error.value, DiskFullError)
    paths = {"root": ROOT, "first": first, "last": last, "new": Path(f"{new}.tmp")}
    assert str(error.value).startswith(f"cannot {message.format(**paths)}: ")
