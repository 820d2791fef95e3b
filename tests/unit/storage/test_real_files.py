"""The real file system: rights, durability calls, a whole life."""

import errno
import os
import stat
from pathlib import Path

import pytest

from pyconsul.errors import DiskFullError, LockedError, StorageError
from pyconsul.raft.messages import Configuration, Entry, HardState, SnapshotMeta
from pyconsul.storage import raft_storage
from pyconsul.storage.files import Files, Guard
from pyconsul.storage.raft_storage import RaftStorage
from tests.support.soak import scaled
from tests.support.steps import Steps


def test_log_and_snapshot_on_a_real_disk_survive_a_reopening(tmp_path: Path) -> None:
    path = tmp_path / "new" / "raft"
    storage = RaftStorage.open(path, segment_bytes=2000)
    entries = [Entry(1, index, 0, b"%d" % index * 20) for index in range(1, 101)]
    for start in range(0, 100, 10):
        storage.save(HardState(1, "me", start), entries[start : start + 10])
    writer = storage.snapshots.create(SnapshotMeta(60, 1, Configuration()))
    writer.write(b"state")
    writer.commit()
    storage.compact(50)
    storage.close()
    storage = RaftStorage.open(str(path), segment_bytes=2000)
    assert storage.recovered.entries == entries[60:]
    assert [entry.index for entry in storage.recovered.trailing] == list(range(31, 61))
    assert storage.first_index == 31
    assert list(storage.snapshots.state(60)) == [b"state"]
    storage.close()


def test_raft_files_and_directories_are_accessible_only_to_their_owner(tmp_path: Path) -> None:
    path = tmp_path / "data" / "raft"
    storage = RaftStorage.open(path)
    storage.snapshots.create(SnapshotMeta(0, 0, Configuration())).commit()
    storage.close()
    found = [path.parent, path, *path.rglob("*")]
    assert len(found) == 8
    for item in found:
        assert stat.S_IMODE(item.stat().st_mode) == (0o700 if item.is_dir() else 0o600), item


def test_a_second_open_in_the_same_process_is_refused_until_the_first_is_closed(tmp_path: Path) -> None:
    storage = RaftStorage.open(tmp_path)
    with pytest.raises(LockedError, match=f"pid {os.getpid()}"):
        RaftStorage.open(tmp_path)
    storage.close()
    RaftStorage.open(tmp_path).close()


def test_a_failed_open_lets_go_of_the_lock(tmp_path: Path) -> None:
    RaftStorage.open(tmp_path).close()
    [segment] = tmp_path.glob("*.wal")
    data = segment.read_bytes()
    segment.write_bytes(b"x" + data[1:])
    for _ in range(2):
        with pytest.raises(StorageError, match="damaged at byte 0"):
            RaftStorage.open(tmp_path)
    segment.write_bytes(data)
    RaftStorage.open(tmp_path).close()


def test_opening_a_file_as_the_raft_directory_raises_an_error_with_its_path(tmp_path: Path) -> None:
    path = tmp_path / "raft"
    path.write_text("")
    with pytest.raises(StorageError, match=str(path)):
        RaftStorage.open(path)


def test_a_large_save_is_split_into_several_synced_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Counting(Files):
        syncs = 0

        def sync(self, handle: int) -> None:
            self.syncs += 1

    monkeypatch.setattr(raft_storage, "MAX_SAVE_BYTES", 1000)
    files = Counting()
    storage = RaftStorage.open(tmp_path, files)
    files.syncs = 0
    entries = [Entry(1, index, 0, b"x" * 300) for index in range(1, 8)] + [Entry(1, 8, 0, b"y" * 5000)]
    storage.save(HardState(1, "me", 8), entries)
    assert files.syncs == 4
    storage.close()
    storage = RaftStorage.open(tmp_path)
    assert [bytes(entry.data) for entry in storage.recovered.entries] == [entry.data for entry in entries]
    assert storage.recovered.hard_state == HardState(1, "me", 8)
    storage.close()


@pytest.mark.linux
def test_a_real_full_disk_is_reported_as_full() -> None:
    """/dev/full refuses every write with ENOSPC."""
    files, guard = Files(), Guard()
    handle = files.open(Path("/dev/full"))
    with pytest.raises(DiskFullError, match="No space left on device"), guard.change("write to", Path("/dev/full")):
        files.write(handle, b"data", 0)
    files.close(handle)
    assert guard.failed is None


@pytest.mark.parametrize(
    ("number", "advice"),
    [
        (errno.EACCES, "Under systemd, give them the owner of the data directory, with chown --reference"),
        (errno.EOVERFLOW, "give it the owner and group of the data directory, with chown --reference"),
        (errno.EIO, "disk"),
    ],
)
def test_permission_error_advises_fixing_ownership_and_io_error_blames_the_disk(number: int, advice: str) -> None:
    """Linux reports EOVERFLOW for a file whose owner an ID-mapped mount does not know."""
    guard, path = Guard(), Path("/var/lib/x")
    with pytest.raises(StorageError) as written, guard.change("write", path):
        raise OSError(number, os.strerror(number))
    with pytest.raises(StorageError) as read, guard.reading(path):
        raise OSError(number, os.strerror(number))
    assert str(written.value).startswith(f"cannot write {path}: {os.strerror(number)}: ")
    for error in (written, read):
        assert str(error.value).endswith(advice)


@pytest.mark.parametrize("number", [errno.ENOSYS, errno.EPERM, errno.ENODEV])
def test_storage_works_on_file_systems_without_directory_sync_or_preallocation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    """Shared folders of virtual machines cannot sync a folder, and sandboxes cannot reserve room."""
    sync = os.fsync

    def sync_files_only(handle: int) -> None:
        if stat.S_ISDIR(os.fstat(handle).st_mode):
            raise OSError(errno.EINVAL, "Invalid argument")
        sync(handle)

    def reserve_nothing(*_: int) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", sync_files_only)
    monkeypatch.setattr(os, "posix_fallocate", reserve_nothing, raising=False)
    storage = RaftStorage.open(tmp_path / "shared")
    storage.save(HardState(1, "me", 1), [Entry(1, 1, 0, b"kept")])
    storage.close()
    storage = RaftStorage.open(tmp_path / "shared")
    assert [bytes(entry.data) for entry in storage.recovered.entries] == [b"kept"]
    storage.close()


@pytest.mark.parametrize("entries", [20_000, pytest.param(1000 * scaled(1000), marks=pytest.mark.soak)])
def test_opening_a_log_of_small_entries_takes_a_bounded_number_of_steps_per_entry(tmp_path: Path, entries: int) -> None:
    storage = RaftStorage.open(tmp_path)
    for start in range(1, entries + 1, 1000):
        storage.save(None, [Entry(1, index, 0, b"x" * 40) for index in range(start, start + 1000)])
    storage.close()
    with Steps() as steps:
        storage = RaftStorage.open(tmp_path)
    storage.close()
    assert len(storage.recovered.entries) == entries
    assert steps.longest < 30 * entries
