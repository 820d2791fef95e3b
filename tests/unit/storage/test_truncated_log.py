"""A log that has lost its end does not pass for a torn write, and ``log-end`` never refuses a complete one."""

import contextlib
import errno
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from pyconsul.errors import CorruptionError
from pyconsul.raft.messages import Configuration, HardState, SnapshotMeta
from pyconsul.storage.inspect import ProblemFound, inspect
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.segment import HEADER_BYTES
from tests.support.memory_files import MemoryFiles
from tests.unit.storage.faulty_files import FaultyFiles, Stopped, StoppingFiles
from tests.unit.storage.written_logs import ROOT, batch_starts, entries, replace, segments, written

LOG_END = ROOT / "log-end"
ACCEPT_LOSS = ROOT / "accept-loss"
ALL = entries(1, 1, 3) + entries(4, 4, 6) + entries(7, 7, 9)
LOSSES: dict[str, Callable[[bytes, int], bytes]] = {
    "cut": lambda data, size: data[:size],
    "zeroed": lambda data, size: data[:size].ljust(len(data), b"\0"),
}


def assert_refused(files: MemoryFiles, path: Path) -> None:
    """The start names the file and the remedy, changes nothing, and ``debug wal`` says the same."""
    before = {name: files.contents(ROOT / name) for name in files.names(ROOT)}
    with pytest.raises(CorruptionError, match=f"^{re.escape(str(path))} is .*create the file {ACCEPT_LOSS}") as refusal:
        RaftStorage.open(ROOT, files)
    assert {name: files.contents(ROOT / name) for name in files.names(ROOT)} == before
    problems = [found for found in inspect(ROOT, files) if isinstance(found, ProblemFound)]
    assert [(problem.text, problem.torn) for problem in problems] == [(str(refusal.value), False)]


def accept_loss(files: MemoryFiles) -> RaftStorage:
    files.close(files.create(ACCEPT_LOSS))
    files.sync_dir(ROOT)
    storage = RaftStorage.open(ROOT, files)
    assert storage.recovered.accepted_loss
    assert ACCEPT_LOSS.name not in files.names(ROOT)
    return storage


def assert_goes_on(storage: RaftStorage, files: MemoryFiles) -> None:
    more = entries(8, storage.last_index + 1, storage.last_index + 1)
    storage.save(HardState(8), more)
    files.crash()
    assert RaftStorage.open(ROOT, files).recovered.entries == storage.recovered.entries + more


@pytest.mark.gate
@pytest.mark.parametrize("segment_bytes", [1 << 20, 300])
@pytest.mark.parametrize("loss", LOSSES)
def test_log_truncated_after_a_clean_stop_is_refused_until_the_operator_accepts_the_loss(
    loss: str, segment_bytes: int
) -> None:
    whole = written(True, segment_bytes)
    path = segments(whole)[-1]
    data = whole.contents(path)
    for size in range(len(data[: batch_starts(data)[-1]].rstrip(b"\0"))):
        files = whole.copy()
        replace(files, path, LOSSES[loss](data, size))
        assert_refused(files, path)
        storage = accept_loss(files)
        assert storage.recovered.entries in (ALL[:0], ALL[:3], ALL[:6])
        assert_goes_on(storage, files)


def test_a_log_that_lost_only_its_clean_shutdown_marker_opens_with_all_entries() -> None:
    files = written(closed=True)
    [path] = segments(files)
    data = files.contents(path)
    replace(files, path, data[: batch_starts(data)[-1]])
    assert RaftStorage.open(ROOT, files).recovered.entries == ALL


@pytest.mark.parametrize("closed", [True, False], ids=["clean stop", "crash"])
@pytest.mark.parametrize("count", [1, 2, 3, 4])
def test_a_log_without_its_last_segments_is_refused_until_the_loss_is_accepted(count: int, closed: bool) -> None:
    files = written(closed, segment_bytes=100)
    paths = segments(files)
    for path in paths[-count:]:
        files.remove(path)
    assert_refused(files, paths[-1])
    storage = accept_loss(files)
    assert storage.recovered.entries == ALL[: max(0, 9 - 3 * count)]
    assert_goes_on(storage, files)


def test_truncation_of_data_seen_at_the_previous_start_is_refused_after_a_crash() -> None:
    files = written()
    [path] = segments(files)
    data = files.contents(path)
    RaftStorage.open(ROOT, files).save(None, entries(7, 10, 10))
    files.crash()
    replace(files, path, data[:-30])
    assert_refused(files, path)


def with_snapshot(files: MemoryFiles) -> Path:
    """A closed log of one segment, which is returned, and a snapshot up to entry 6."""
    storage = RaftStorage.open(ROOT, files)
    storage.save(HardState(7, "me", 9), ALL)
    storage.snapshots.create(SnapshotMeta(6, 4, Configuration())).commit()
    storage.close()
    return segments(files)[0]


@pytest.mark.parametrize("size", [None, 0, HEADER_BYTES, 300], ids=["removed", "emptied", "header", "cut"])
def test_a_single_server_starts_from_its_snapshot_if_nothing_else_is_left(size: int | None) -> None:
    files = MemoryFiles()
    path = with_snapshot(files)
    if size is None:
        files.remove(path)
    else:
        replace(files, path, files.contents(path)[:size])
    assert_refused(files, path)
    storage = accept_loss(files)
    assert (storage.last_index, storage.recovered.snapshot) == (6, SnapshotMeta(6, 4, Configuration()))
    assert_goes_on(storage, files)


@pytest.mark.parametrize("size", [0, 300])
def test_crash_during_a_start_with_accept_loss_recovers_to_the_same_index(size: int) -> None:
    for allowed in range(25):
        files = StoppingFiles()
        path = with_snapshot(files)
        replace(files, path, files.contents(path)[:size])
        files.close(files.create(ACCEPT_LOSS))
        files.sync_dir(ROOT)
        files.stop_at = files.count + allowed
        with contextlib.suppress(Stopped):
            RaftStorage.open(ROOT, files)
        has_finished = files.count < files.stop_at
        files.stop_at = None
        files.crash()
        assert RaftStorage.open(ROOT, files).last_index == 6
    assert has_finished


def test_accepting_a_loss_does_not_accept_damage_within_the_log() -> None:
    files = written(closed=True)
    files.damage(segments(files)[0], HEADER_BYTES + 10, b"?")
    with pytest.raises(CorruptionError) as refusal:
        accept_loss(files)
    assert "accept-loss" not in str(refusal.value)


def test_log_that_grew_past_a_stale_log_end_marker_is_accepted() -> None:
    for count in (0, 1, 8):
        files = written(closed=True, segment_bytes=300)
        outdated = files.contents(LOG_END)
        storage = RaftStorage.open(ROOT, files, segment_bytes=300)
        for index in range(8, 8 + count):  # the first one overwrites
            storage.save(HardState(8), entries(8, index, index, size=100))
        if count > 1:
            storage.snapshots.create(SnapshotMeta(14, 8, Configuration())).commit()
            storage.compact(14)
        files.kill()
        replace(files, LOG_END, outdated)
        assert RaftStorage.open(ROOT, files).last_index == storage.last_index


def test_log_end_marker_of_a_different_log_is_ignored() -> None:
    files = written(closed=True)
    of_former_log = files.contents(LOG_END)
    for path in [*segments(files), LOG_END]:
        files.remove(path)
    RaftStorage.open(ROOT, files).close()
    replace(files, LOG_END, of_former_log)
    assert RaftStorage.open(ROOT, files).last_index == 0


def test_a_damaged_or_missing_log_end_marker_file_is_rewritten() -> None:
    files = written(closed=True)
    data = files.contents(LOG_END)
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + b"~" + data[at + 1 :]):
            replace(files, LOG_END, damaged)
            RaftStorage.open(ROOT, files).close()
            assert files.contents(LOG_END) == data
    files.remove(LOG_END)
    assert RaftStorage.open(ROOT, files).recovered.entries == ALL
    assert files.contents(LOG_END) == data


@pytest.mark.parametrize("operation", ["create", "write", "rename"])
def test_a_full_disk_prevents_neither_the_stop_nor_the_next_start(operation: str) -> None:
    files = FaultyFiles()
    storage = RaftStorage.open(ROOT, files)
    storage.save(HardState(7), ALL)
    files.fail(operation, errno.ENOSPC, times=100)
    storage.close()
    assert RaftStorage.open(ROOT, files).recovered.entries == ALL


def test_a_copy_of_the_directory_opens_and_so_does_an_older_copy_that_is_put_back(tmp_path: Path) -> None:
    folder = tmp_path / "raft"
    storage = RaftStorage.open(folder)
    storage.save(HardState(7), ALL[:3])
    shutil.copytree(folder, tmp_path / "running")
    storage.save(None, ALL[3:])
    storage.close()
    shutil.copytree(folder, tmp_path / "stopped")
    shutil.copytree(tmp_path / "running", folder, dirs_exist_ok=True)
    for name, expected in (("running", ALL[:3]), ("stopped", ALL), ("raft", ALL[:3])):
        with contextlib.closing(RaftStorage.open(tmp_path / name)) as copy:
            assert copy.recovered.entries == expected
