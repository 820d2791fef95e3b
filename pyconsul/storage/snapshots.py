"""Stores a server's snapshots, written locally or received in chunks, and verifies each before it replaces an older
one.

The newest two snapshots and any pinned by ``hold`` are retained, unless ``drop_older`` removes them. A snapshot writer
may run in a different thread from the log: it uses only its own file, and a lock protects the list of snapshots.
"""

import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from pyconsul.errors import CorruptionError, DecodeError, DiskFullError, RetryError
from pyconsul.raft.messages import SnapshotMeta
from pyconsul.storage.files import Files, Guard, read_part, write_all
from pyconsul.storage.large_files import SYNC_BYTES, free
from pyconsul.storage.recovery import TEMPORARY
from pyconsul.storage.snapshot_file import (
    LENGTH,
    SUFFIX,
    SnapshotDamage,
    SnapshotInfo,
    encode_header,
    file_name,
    new_hash,
    read_state,
    verify,
    verify_in_steps,
)
from pyconsul.system.invariant import invariant

KEEP = 2
RECEIVED = "received"


class SnapshotWriter:
    """Writes a snapshot under a temporary name. Call ``commit`` or ``abort``; a DiskFullError aborts it too."""

    def __init__(self, store: SnapshotStore, files: Files, guard: Guard, root: Path, meta: SnapshotMeta) -> None:
        """Creates the temporary file and writes the header. Raises DiskFullError or StorageError on failure."""
        self.meta = meta
        self._store = store
        self._files = files
        self._guard = guard
        self._id = files.unique_id()
        self._path = root / (file_name(meta, self._id) + TEMPORARY)
        self._hash = new_hash()
        self._size = 0
        self._synced = 0
        self._data_bytes = 0
        self._open = False
        with guard.change("create", self._path):
            self._handle = files.create(self._path)
        self._open = True
        self._append(encode_header(meta, self._id))

    def write(self, data: bytes) -> None:
        """Appends a chunk of serialized state. Raises DiskFullError, which aborts the snapshot, or StorageError."""
        invariant(self._open, "the snapshot is still being written")
        self._append(data)
        self._data_bytes += len(data)
        if self._size - self._synced >= SYNC_BYTES:
            self._sync()

    def commit(self) -> None:
        """Syncs, verifies, renames the file into place and removes older snapshots.

        Raises DiskFullError (and aborts this snapshot), StorageError.
        """
        for _ in self.commit_in_steps():
            pass

    def commit_in_steps(self) -> Iterator[int]:
        """Commits the snapshot like ``commit``, yielding after each verified MiB. Exhaust the iterator to finish."""
        invariant(self._open, "the snapshot is still being written")
        length = LENGTH.pack(self._data_bytes)
        self._hash.update(length)
        self._append(length + self._hash.digest())
        self._sync()
        self._close()
        try:
            yield from self._store.retain_in_steps(self._path, self.meta)
        except SnapshotDamage as damage:
            raise self._guard.broken(
                f"{self._path} reads back differently from how it was written: {damage.reason}: check the disk"
            ) from damage

    def abort(self) -> None:
        """Removes what was written. Does nothing after ``commit`` or ``abort``. Raises StorageError."""
        if self._open:
            self._close()
            with self._guard.final("remove", self._path):
                self._files.remove(self._path)

    def _append(self, data: bytes) -> None:
        try:
            with self._guard.change("write to", self._path):
                write_all(self._files, self._handle, data, self._size)
        except DiskFullError:
            self.abort()
            raise
        self._size += len(data)
        self._hash.update(data)

    def _sync(self) -> None:
        with self._guard.final("sync", self._path):
            self._files.sync(self._handle)
        self._synced = self._size

    def _close(self) -> None:
        self._open = False
        self._files.close(self._handle)


class _Incoming:
    """A snapshot being received. ``size`` bytes of it are in the file."""

    def __init__(self, meta: SnapshotMeta, path: Path, handle: int) -> None:
        self.meta = meta
        self.path = path
        self.handle = handle
        self.size = 0


class SnapshotStore:
    """The directory of a server's snapshots.

    ``found`` lists the existing snapshots, already verified, oldest first. ``installed(meta)`` is called when a
    snapshot received from another server has become the newest one.
    """

    def __init__(
        self,
        root: Path,
        files: Files,
        guard: Guard,
        found: list[tuple[Path, SnapshotInfo]],
        installed: Callable[[SnapshotMeta], None],
    ) -> None:
        self.root = root
        self._files = files
        self._guard = guard
        self._installed = installed
        self._lock = threading.Lock()  # guards _retained; held only briefly
        self._directory_lock = threading.Lock()  # guards changes of the directory; taken before _lock
        self._retained = found
        self._pinned: frozenset[int] = frozenset()
        self._incoming: _Incoming | None = None

    def hold(self, indexes: Collection[int]) -> None:
        """Protects the snapshots at these indexes from pruning, in addition to the newest two, until the next call."""
        with self._lock:
            self._pinned = frozenset(indexes)

    def create(self, meta: SnapshotMeta) -> SnapshotWriter:
        """Begins a snapshot of the state at ``meta.index``. Raises DiskFullError, StorageError."""
        return SnapshotWriter(self, self._files, self._guard, self.root, meta)

    def newest(self) -> tuple[SnapshotMeta, int, Path] | None:
        """Returns the newest snapshot's metadata, file size and path, or None if there is no snapshot.

        The file size is also the number of bytes to transfer to another server.
        """
        with self._lock:
            if not self._retained:
                return None
            path, info = self._retained[-1]
        return info.meta, info.size, path

    @contextmanager
    def frozen(self) -> Iterator[Path | None]:
        """Yields the newest snapshot's path, or None. No snapshot is added or deleted inside the ``with`` block."""
        with self._directory_lock:
            newest = self.newest()
            yield None if newest is None else newest[2]

    def info(self, index: int) -> tuple[SnapshotMeta, int, Path] | None:
        """Returns the metadata, file size and path of the snapshot at ``index``, or None if it is not retained."""
        with self._lock:
            for path, info in self._retained:
                if info.meta.index == index:
                    return info.meta, info.size, path
        return None

    def read(self, index: int, offset: int, size: int) -> bytes:
        """Reads a chunk of the snapshot file at ``index``, for sending to another server. Returns b"" at the end.

        Raises RetryError if that snapshot is no longer retained, and the caller should start again with ``newest()``.
        Other failures raise StorageError.
        """
        path, _ = self._find(index)
        with self._guard.reading(path):
            try:
                return read_part(self._files, path, size, offset)
            except FileNotFoundError:
                raise _gone(index) from None

    def verify(self, index: int) -> None:
        """Verifies the snapshot at ``index`` again, and drops it if it is corrupt.

        Raises CorruptionError, RetryError if that snapshot is no longer retained, StorageError.
        """
        path, _ = self._find(index)
        try:
            with self._guard.reading(path):
                verify(self._files, path)
        except SnapshotDamage as damage:
            with self._lock:
                self._retained = [one for one in self._retained if one[0] != path]
            raise CorruptionError(f"{path} is damaged at byte {damage.offset}: {damage.reason}") from damage

    def drop_older(self, index: int) -> None:
        """Deletes all snapshots older than ``index``, even pinned ones.

        Call ``verify(index)`` first. Raises StorageError on failure.
        """
        with self._directory_lock:
            with self._lock:
                self._retained = [one for one in self._retained if one[1].meta.index >= index]
                names = {one[0].name for one in self._retained}
            invariant(bool(names), "a snapshot is left", index=index)
            self._prune(names)

    def state(self, index: int) -> Iterator[bytes]:
        """Yields the serialized state of the snapshot at ``index``, in chunks that are split at arbitrary offsets.

        Raises RetryError if that snapshot is no longer retained, or StorageError if it cannot be read.
        """
        path, info = self._find(index)
        with self._guard.reading(path):
            yield from read_state(self._files, path, info)

    def receive(self, meta: SnapshotMeta, offset: int, data: bytes) -> int:
        """Stores a chunk of a snapshot file from another server; returns the offset of the next chunk.

        Offset 0, or another ``meta``, starts over. A chunk at an unexpected offset is ignored. Raises DiskFullError
        (the partial file is discarded), StorageError.
        """
        incoming = self._incoming
        if incoming is None or offset == 0 or incoming.meta != meta:
            self.forget()
            if offset != 0:
                return 0
            path = self.root / f"{RECEIVED}-{meta.term}-{meta.index}{TEMPORARY}"
            with self._guard.change("create", path):
                incoming = self._incoming = _Incoming(meta, path, self._files.create(path))
        if offset == incoming.size:
            try:
                with self._guard.change("write to", incoming.path):
                    write_all(self._files, incoming.handle, data, offset)
            except DiskFullError:
                self.forget()
                raise
            incoming.size += len(data)
        return incoming.size

    def finish(self, meta: SnapshotMeta) -> None:
        """Syncs and verifies a fully received snapshot, and installs it as the newest one.

        Raises DecodeError if the bytes are not a snapshot with this ``meta``. They are then discarded, the transfer
        starts again at offset 0, and older snapshots are untouched. Disk failures raise DiskFullError or StorageError.
        """
        incoming = self._incoming
        if incoming is None or incoming.meta != meta:
            raise DecodeError(f"no snapshot at index {meta.index} is being received")
        with self._guard.final("sync", incoming.path):
            self._files.sync(incoming.handle)
        self._files.close(incoming.handle)
        self._incoming = None
        try:
            self.retain(incoming.path, meta)
        except SnapshotDamage as damage:
            self._remove(incoming.path)
            raise DecodeError(f"the snapshot received for index {meta.index} is damaged: {damage.reason}") from damage
        self._installed(meta)

    @property
    def is_receiving(self) -> bool:
        return self._incoming is not None

    def forget(self) -> None:
        """Discards a partly received snapshot. Raises StorageError."""
        if self._incoming is not None:
            incoming, self._incoming = self._incoming, None
            self._files.close(incoming.handle)
            self._remove(incoming.path)

    def retain(self, temporary: Path, meta: SnapshotMeta) -> None:
        """Verifies a synced file and makes it one of the snapshots; removes unpinned ones beyond the newest two.

        Raises SnapshotDamage (the file is left where it is), DiskFullError, StorageError.
        """
        for _ in self.retain_in_steps(temporary, meta):
            pass

    def retain_in_steps(self, temporary: Path, meta: SnapshotMeta) -> Iterator[int]:
        """Verifies a synced file and adds it to the snapshots, like ``retain``, but yields after each MiB."""
        with self._guard.reading(temporary):
            info = yield from verify_in_steps(self._files, temporary)
        if info.meta != meta:
            raise SnapshotDamage(0, f"it says that it is of index {info.meta.index} and term {info.meta.term}")
        # A local snapshot and a received one may be added at the same time, and must not prune each other's file.
        with self._directory_lock:
            self._add_verified(temporary, info)

    def _add_verified(self, temporary: Path, info: SnapshotInfo) -> None:
        path = self.root / file_name(info.meta, info.id)
        try:
            with self._guard.change("rename", temporary):
                self._files.rename(temporary, path)
        except DiskFullError:
            self._remove(temporary)
            raise
        with self._guard.final("sync", self.root):
            self._files.sync_dir(self.root)
        with self._lock:
            # Replace any snapshot with the same index, because it may hold a diverged state that is being repaired.
            retained = [*(one for one in self._retained if one[1].meta.index != info.meta.index), (path, info)]
            retained.sort(key=lambda one: (one[1].meta.index, one[1].meta.term))
            self._retained = [
                *(one for one in retained[:-KEEP] if one[1].meta.index in self._pinned),
                *retained[-KEEP:],
            ]
            names = {one[0].name for one in self._retained}
        self._prune(names)

    def close(self) -> None:
        """Discards a partly received snapshot, unless the disk has failed. Raises StorageError."""
        if self._guard.failed is None:
            self.forget()

    def _prune(self, names: set[str]) -> None:
        with self._guard.reading(self.root):
            present = self._files.names(self.root)
        for name in present:
            if name.endswith(SUFFIX) and name not in names:
                self._remove(self.root / name)

    def _remove(self, path: Path) -> None:
        with self._guard.final("remove", path):
            handle = self._files.open(path)
            try:
                self._files.remove(path)
                free(self._files, handle)
            finally:
                self._files.close(handle)

    def _find(self, index: int) -> tuple[Path, SnapshotInfo]:
        with self._lock:
            for path, info in self._retained:
                if info.meta.index == index:
                    return path, info
        raise _gone(index)


def _gone(index: int) -> RetryError:
    return RetryError(f"the snapshot at index {index} is no longer kept")
