"""The copy that a server makes of its log before it stores the term of a cluster that was recovered without it.

Without the copy, the recovered cluster's snapshot replaced a log that was the last copy of acknowledged writes.
"""

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from pyconsul.errors import DiskFullError, NoRoomForCopyError, StorageError
from pyconsul.raft.messages import NORMAL, Configuration, Entry, HardState, Server, SnapshotMeta
from pyconsul.storage.files import Files
from pyconsul.storage.left_out import describe_copies
from pyconsul.storage.quarantine import QuarantineFiles
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.skipped_entries import remember_skipped
from pyconsul.storage.terms import TERM_GAP
from tests.unit.storage.faulty_files import FaultyFiles, Stopped, StoppingFiles

ROOT = Path("/data/raft")
TERM, SNAPSHOT_INDEX = 5, 10
OLD = HardState(TERM, "a", 25)
RECOVERED = HardState(TERM + TERM_GAP, "", 25)
ENTRIES = [Entry(TERM, index, NORMAL, b"%d" % index * 300) for index in range(1, 31)]
COPY = Path("diverged", "left-out-5-30")
PARTIAL = Path("diverged", "left-out.tmp")


def old_server(root: Path, files: Files) -> RaftStorage:
    """Returns a storage with two snapshots, and with a log of several segments whose end is not committed."""
    storage = RaftStorage.open(root, files, segment_bytes=4096)
    for entry in ENTRIES:
        storage.save(HardState(TERM, "a", min(entry.index, OLD.commit)), [entry])
    for index in (SNAPSHOT_INDEX - 1, SNAPSHOT_INDEX):
        writer = storage.snapshots.create(SnapshotMeta(index, TERM, Configuration((Server("a", "a:1", True),)), 1))
        writer.write(b"state")
        writer.commit()
    storage.compact(SNAPSHOT_INDEX)
    return storage


def join(storage: RaftStorage) -> None:
    """Stores the recovered cluster's term, and an entry that replaces the end of the log."""
    storage.save(RECOVERED, [Entry(RECOVERED.term, OLD.commit + 1, NORMAL, b"new")])


def assert_has_old_data(root: Path, files: Files) -> None:
    with closing(RaftStorage.open(root, files)) as storage:
        assert storage.recovered.hard_state == OLD
        assert [(each.index, bytes(each.data)) for each in storage.recovered.entries] == [
            (each.index, each.data) for each in ENTRIES[SNAPSHOT_INDEX:]
        ]
        assert b"".join(storage.snapshots.state(SNAPSHOT_INDEX)) == b"state"


@pytest.fixture
def storage(tmp_path: Path) -> Iterator[RaftStorage]:
    with closing(old_server(tmp_path, Files())) as storage:
        yield storage


def test_the_copy_is_a_private_raft_directory_with_the_old_term_log_and_newest_snapshot(
    storage: RaftStorage, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    join(storage)
    copy = tmp_path / COPY
    assert list(copy.parent.iterdir()) == [copy] and len(list(copy.glob("snapshots/*"))) == 1
    assert not any(path.stat().st_mode & 0o077 for path in (copy, *copy.rglob("*")))
    assert [record.pairs["folder"] for record in caplog.records] == [copy]
    assert_has_old_data(copy, Files())


def test_the_copy_keeps_the_quarantine_and_the_skipped_entries(storage: RaftStorage, tmp_path: Path) -> None:
    QuarantineFiles(tmp_path, Files()).set_marked(True)
    remember_skipped(tmp_path, Files(), ["12-5-600"])
    join(storage)
    assert QuarantineFiles(tmp_path / COPY, Files()).is_marked()
    assert remember_skipped(tmp_path / COPY, Files(), []) == {"12-5-600"}


def test_neither_an_election_nor_a_new_server_causes_a_copy(storage: RaftStorage, tmp_path: Path) -> None:
    storage.save(HardState(TERM + TERM_GAP - 1, "", OLD.commit), [])
    with closing(RaftStorage.open(tmp_path / "new")) as new:
        new.save(HardState(2 * TERM_GAP), [])
    assert not list(tmp_path.rglob("diverged"))


def test_a_second_recovery_leaves_the_first_copy_as_it_is(storage: RaftStorage, tmp_path: Path) -> None:
    join(storage)
    storage.save(HardState(RECOVERED.term + TERM_GAP, "", OLD.commit), [])
    assert [each.name for each in storage.left_out.sizes] == [COPY.name, "left-out-1005-26"]
    assert_has_old_data(tmp_path / COPY, Files())


def test_a_copy_and_its_size_are_known_after_a_restart_until_it_is_deleted(
    storage: RaftStorage, tmp_path: Path
) -> None:
    join(storage)
    storage.close()
    size = sum(path.stat().st_size for path in (tmp_path / COPY).rglob("*") if path.is_file())
    with closing(RaftStorage.open(tmp_path)) as restarted:
        assert restarted.left_out.sizes == storage.left_out.sizes == {tmp_path / COPY: size}
        assert describe_copies(restarted.left_out.sizes).endswith(f"{tmp_path / COPY} (0.0 MiB)")
        shutil.rmtree(tmp_path / "diverged")
        restarted.left_out.measure()
        assert describe_copies(restarted.left_out.sizes) == ""


def test_a_start_removes_a_copy_that_a_crash_has_interrupted(storage: RaftStorage, tmp_path: Path) -> None:
    storage.close()
    (tmp_path / PARTIAL / "snapshots").mkdir(parents=True)
    (tmp_path / PARTIAL / "snapshots" / "half.snap").write_bytes(b"secret")
    with closing(RaftStorage.open(tmp_path)) as restarted:
        assert not list(tmp_path.rglob("half.snap")) and not restarted.left_out.sizes


def test_the_old_data_survives_a_power_cut_at_any_point_of_joining() -> None:
    for stop_at in count():
        files = StoppingFiles()
        storage = old_server(ROOT, files)
        files.stop_at = files.count + stop_at
        try:
            join(storage)
        except Stopped:
            has_joined = False
        else:
            has_joined = True
        files.stop_at = None
        files.crash()
        if files.names(ROOT / COPY):
            assert_has_old_data(ROOT / COPY, files.copy())
        with closing(RaftStorage.open(ROOT, files)) as restarted:
            join(restarted)
        assert_has_old_data(ROOT / COPY, files)
        if has_joined:
            break
    assert stop_at > 10


def test_without_room_for_the_copy_nothing_is_written_until_there_is_room() -> None:
    files = FaultyFiles()
    storage = old_server(ROOT, files)
    files.capacity = 1 << 30
    files.capacity -= files.space(ROOT).free - 5000  # The new entry would fit, but the copy does not.
    files.calls.clear()
    with pytest.raises(NoRoomForCopyError, match=r"first needs 0\.0 MiB of free space for a copy"):
        join(storage)
    assert "write" not in files.calls and storage.is_left_out_of(RECOVERED.term)
    files.capacity = None
    join(storage)
    assert not storage.is_left_out_of(RECOVERED.term)
    assert_has_old_data(ROOT / COPY, files)


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EDQUOT, errno.EMFILE], ids=errno.errorcode.get)
def test_a_copy_that_runs_out_of_space_or_descriptors_is_removed_and_can_be_repeated(code: int) -> None:
    files = FaultyFiles()
    storage = old_server(ROOT, files)
    files.fail("create", code, after=2)
    with pytest.raises(DiskFullError) as raised:
        join(storage)
    assert isinstance(raised.value, NoRoomForCopyError) == (code != errno.EMFILE)
    assert files.names(ROOT / PARTIAL) == files.names(ROOT / COPY) == []
    join(storage)
    assert_has_old_data(ROOT / COPY, files)


def test_the_copy_is_made_only_once_if_the_log_is_full_right_after_it(caplog: pytest.LogCaptureFixture) -> None:
    class FullAfterCopy(FaultyFiles):
        def rename(self, old: Path, new: Path) -> None:
            super().rename(old, new)
            if new == ROOT / COPY:
                self.fail("write", errno.ENOSPC)

    storage = old_server(ROOT, FullAfterCopy())
    with pytest.raises(DiskFullError):
        join(storage)
    join(storage)
    assert len(caplog.records) == 1


def test_a_disk_error_during_the_copy_is_fatal_and_keeps_the_old_log() -> None:
    files = FaultyFiles()
    storage = old_server(ROOT, files)
    files.fail("read", errno.EIO)
    for _ in range(2):
        with pytest.raises(StorageError, match=os.strerror(errno.EIO)):
            join(storage)
    files.kill()
    assert_has_old_data(ROOT, files)
