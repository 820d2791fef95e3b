"""The write-ahead log: entries, terms and votes in a sequence of segments (docs/design/storage.md, "The log").

Each ``append`` writes one batch and syncs it. Memory is updated only after the sync, so a failed write changes nothing.
"""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from pyconsul.errors import DiskFullError
from pyconsul.raft.messages import NORMAL, Entry, HardState
from pyconsul.storage import stored_data
from pyconsul.storage.files import Files, Guard, write_all
from pyconsul.storage.log_end import LogEnd
from pyconsul.storage.recovery import TEMPORARY, Replay, supersede
from pyconsul.storage.segment import (
    COMMIT_FRAME_BYTES,
    CONTINUE,
    FLAG_CLOSED,
    FRAME_BYTES,
    HEADER_BYTES,
    MAX_FILE_BYTES,
    MAX_SEGMENT_BYTES,
    RESERVED_BYTES,
    RESET,
    Segment,
    SegmentHeader,
    encode_batch,
)
from pyconsul.storage.terms import UNKNOWN, Terms
from pyconsul.system.invariant import invariant

CLOSED = -1


class Wal:
    """The write-ahead log, open for appending.

    Invariants:

    - Writes go to the last of ``segments``. Every byte of it before ``_end`` is synced, and only zeros, if anything,
      follow. No more space is preallocated until a write would pass ``_reserved``.
    - ``terms`` and ``hard_state`` describe what is on disk, except while ``_reset`` is set. The log then continues
      after a snapshot that is already on disk, and the next batch will record that in a RESET frame.
    """

    def __init__(self, root: Path, files: Files, guard: Guard, found: Replay, segment_bytes: int) -> None:
        """Opens the replayed log ``found`` for appending: truncates a torn write and syncs, or creates the first
        segment.

        Raises StorageError or DiskFullError on failure.
        """
        invariant(HEADER_BYTES < segment_bytes <= MAX_SEGMENT_BYTES, "segments are at most 512 MiB", size=segment_bytes)
        self.root = root
        self.segment_bytes = segment_bytes
        # A second limit on the segment size, which is lowered below `segment_bytes` when disk space is short.
        self.rotation_bytes = MAX_SEGMENT_BYTES
        self.written_bytes = 0
        self.hard_state = found.hard_state
        self.segments = found.segments
        self.terms = Terms(found.base_index, found.base_term)
        if found.entries:
            self.terms.place(found.entries)
        self._files = files
        self._guard = guard
        self._sequence = found.sequence
        self._filled = found.filled  # One more than the sequence number of the last non-empty batch.
        self._known_end = found.known_end
        self._end = found.end
        self._reserved = found.end
        self._reset: tuple[int, int] | None = None  # The index and term of a RESET frame that is not yet written.
        self._reset_index = 0  # The index of the snapshot to which the log was last reset.
        self._handle = CLOSED
        if self.segments:
            self._continue_last(found.torn_bytes)
        else:
            self._new_segment()

    @property
    def end(self) -> int:
        """The number of bytes that are in use in the last segment."""
        return self._end

    def _continue_last(self, torn_bytes: int) -> None:
        # The replayed data may be in the page cache only (the process was killed, not the machine), and callers assume
        # that it is durable. So it is synced even if nothing was truncated.
        path = self.segments[-1].path
        with self._guard.final("open", path):
            self._handle = self._files.open(path)
        if torn_bytes:
            with self._guard.final("cut off the torn end of", path):
                self._files.truncate(self._handle, self._end)
        with self._guard.final("sync", path):
            self._files.sync(self._handle)
        with self._guard.final("sync", self.root):
            self._files.sync_dir(self.root)
        self._protect_last_batch(0)
        self._record_end()

    def _record_end(self) -> None:
        """Records the log's current length in the file ``log-end``.

        On a full disk the old file stays, and is still a valid lower bound. Other failures raise StorageError.
        """
        end = LogEnd(self._filled, tuple(segment.path.name for segment in self.segments))
        if end != self._known_end:
            with contextlib.suppress(DiskFullError):
                end.write(self.root, self._files, self._guard)
                self._known_end = end

    def _protect_last_batch(self, flags: int) -> None:
        """Appends an empty batch, so that corruption of the previous batch can be distinguished from a torn write.

        On a full disk it is left out, since the log is complete without it. Raises StorageError.
        """
        with contextlib.suppress(DiskFullError):
            self._write(None, (), flags)

    def append(self, hard_state: HardState | None, entries: Sequence[Entry]) -> list[Entry]:
        """Writes the hard state and the entries as one batch, and syncs it.

        The entries replace any stored entries from their first index on. Returns copies of the large entries whose data
        is a ``StoredData``, a reference to the disk.

        Raises DiskFullError if there is no space, in which case nothing has changed. After any other StorageError,
        nothing more can be written. Raises InvariantError if the arguments contradict the stored log.
        """
        self._guard.check()
        if entries and entries[0].index <= self._reset_index:
            entries = self._beyond_reset(entries)
            if not entries and hard_state is None:
                return []
        if entries:
            self.terms.check(entries)
        if hard_state is not None:
            last = entries[-1].index if entries else self.terms.last_index
            invariant(hard_state.term >= self.hard_state.term, "the term does not go back", term=hard_state.term)
            invariant(hard_state.commit <= last, "what is committed is stored", commit=hard_state.commit, last=last)
        if self._end >= min(self.segment_bytes, self.rotation_bytes):
            self._new_segment()
        self._write(hard_state, entries, 0)
        if hard_state is not None:
            self.hard_state = hard_state
        if entries:
            if entries[0].index <= self.terms.last_index:
                supersede(self.segments, entries[0].index)
            self.terms.place(entries)
            self.segments[-1].last = self.terms.last_index
        return self._large(entries)

    def _large(self, entries: Sequence[Entry]) -> list[Entry]:
        """Returns copies of the large entries just written, with their data replaced by ``StoredData`` references.

        The offsets are computed backwards, because the entries come last in a batch, just before its commit frame.
        """
        found: list[Entry] = []
        at = self._end - COMMIT_FRAME_BYTES
        for entry in reversed(entries):
            size = len(entry.data)
            at -= FRAME_BYTES + size
            if size >= stored_data.LARGE_BYTES and entry.kind == NORMAL:
                data = stored_data.StoredData(self._files, self.segments[-1], at, size)
                found.append(Entry(entry.term, entry.index, NORMAL, data))
        return found

    def reset(self, index: int, term: int) -> None:
        """Discards the stored entries, so that the log continues after a snapshot that ends at ``index`` and ``term``.

        The snapshot must already be on disk. The reset is only written with the next batch. If the server crashes
        before that, recovery also discards a log that lacks the snapshot's last entry.
        """
        self._reset = (index, term)
        self._reset_index = index
        self.terms.reset(index, term)

    def _beyond_reset(self, entries: Sequence[Entry]) -> Sequence[Entry]:
        """Returns the entries that come after the snapshot to which the log was last reset.

        The Raft core learns of an installed snapshot later than the log does, and may meanwhile append entries that the
        snapshot covers. They come from the leader that has committed them, so an entry at the snapshot's index must
        have the snapshot's term.
        """
        common = self._reset_index - entries[0].index
        if common < len(entries):
            term = self.terms.term_at(self._reset_index)
            same = term is None or entries[common].term == term
            invariant(same, "entries agree with the snapshot", index=self._reset_index, term=term)
        return entries[common + 1 :]

    def compact_in_steps(self, index: int) -> Iterator[int]:
        """Deletes leading segments that hold no entry after ``index``, one per step; never the one in use.

        The log may be written between two steps. Raises StorageError.
        """
        while len(self.segments) > 1 and self.segments[0].last <= index:
            segment = self.segments[0]
            with self._guard.final("remove", segment.path):
                self._files.remove(segment.path)
                # Sync after each removal. The file system may reorder removals, so a crash could otherwise leave a gap
                # between segments.
                self._files.sync_dir(self.root)
            del self.segments[0]
            self.terms.drop_to(min(segment.last, self.terms.last_index))
            yield segment.last

    def close(self) -> None:
        """Marks a clean shutdown, unless the disk has failed, and closes the file. Raises StorageError."""
        if self._handle == CLOSED:
            return
        try:
            if self._guard.failed is None:
                self._protect_last_batch(FLAG_CLOSED)
                self._record_end()
        finally:
            handle, self._handle = self._handle, CLOSED
            self._files.close(handle)

    def _write(self, hard_state: HardState | None, entries: Sequence[Entry], flags: int) -> None:
        invariant(self._handle != CLOSED, "the log is open")
        segment = self.segments[-1]
        position = None if self._reset is None else (RESET, self._reset[1], self._reset[0])
        batch = encode_batch(
            segment.header,
            self._sequence,
            self._end,
            position=position,
            hard_state=hard_state,
            entries=entries,
            flags=flags,
        )
        try:
            with self._guard.change("write to", segment.path):
                if self._end + len(batch) > self._reserved:
                    self._reserve(len(batch))
                write_all(self._files, self._handle, batch, self._end)
        except DiskFullError:
            self._roll_back()
            raise
        with self._guard.final("sync", segment.path):
            self._files.sync(self._handle)
        self._end += len(batch)
        self.written_bytes += len(batch)
        self._sequence += 1
        if len(batch) > COMMIT_FRAME_BYTES:
            self._filled = self._sequence
        if position is not None:
            self._reset_is_written()

    def _reserve(self, batch_bytes: int) -> None:
        """Preallocates space for this batch and many more, so that a sync need not update the file's size.

        If that fails (the disk is nearly full), batches are simply appended to this segment.
        """
        size = batch_bytes + min(RESERVED_BYTES, self.segment_bytes)
        # Space preallocated beyond the size at which the segment is rotated would stay unused.
        if self.rotation_bytes < self.segment_bytes:
            size = max(batch_bytes, min(size, self.rotation_bytes - self._end))
        given = self._files.reserve(self._handle, self._end, size)
        self._reserved = self._end + size if given else MAX_FILE_BYTES

    def _roll_back(self) -> None:
        """Truncates a partly written batch. This is synced, so that no later batch can be followed by leftovers."""
        self._reserved = self._end
        with self._guard.final("cut off an unfinished write to", self.segments[-1].path):
            self._files.truncate(self._handle, self._end)
            self._files.sync(self._handle)

    def _reset_is_written(self) -> None:
        self._reset = None
        supersede(self.segments, 1)

    def _new_segment(self) -> None:
        """Starts the next segment. Its first batch repeats the hard state, so that older segments can be deleted.

        Only a complete and synced file gets its final name. Raises DiskFullError (nothing has changed), StorageError.
        """
        serial = self.segments[-1].header.serial + 1 if self.segments else 1
        header = SegmentHeader(serial, self.terms.last_index + 1, self._sequence, self._files.unique_id())
        position = (CONTINUE, self.terms.last_term, self.terms.last_index)
        if self._reset is not None:
            position = (RESET, self._reset[1], self._reset[0])
        invariant(self.terms.last_term != UNKNOWN, "the term of the last entry is known")
        first = encode_batch(header, self._sequence, HEADER_BYTES, position=position, hard_state=self.hard_state)
        data = header.encode() + first
        path = self.root / header.name
        handle = create_file(self._files, self._guard, path, data)
        if self._handle != CLOSED:
            self._files.close(self._handle)
        self._handle = handle
        self._end = self._reserved = len(data)
        self._sequence += 1
        self._filled = self._sequence
        self.segments.append(Segment(path, header))
        if self._reset is not None:
            self._reset_is_written()
        self._record_end()


def create_file(files: Files, guard: Guard, path: Path, data: bytes) -> int:
    """Writes and syncs a temporary file, renames it to ``path``, and returns its open handle.

    Raises DiskFullError, which leaves no file behind, or another StorageError.
    """
    temporary = path.with_name(path.name + TEMPORARY)
    with guard.change("create", temporary):
        handle = files.create(temporary)
    try:
        with guard.change("write to", temporary):
            write_all(files, handle, data, 0)
        with guard.final("sync", temporary):
            files.sync(handle)
        with guard.change("rename", temporary):
            files.rename(temporary, path)
    except DiskFullError:
        files.close(handle)
        with guard.final("remove", temporary):
            files.remove(temporary)
        raise
    with guard.final("sync", path.parent):
        files.sync_dir(path.parent)
    return handle
