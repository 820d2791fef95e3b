"""Replays the write-ahead log at startup, and tells the traces of a crash apart from corruption.

See "After a crash" in docs/design/storage.md. What a crash leaves behind depends on what the server was doing:

- Creating a segment leaves a temporary file, which is removed, or a segment without entries. The state is unchanged.
- Writing a batch, or truncating a failed one, leaves any subset of its sectors. A complete batch is kept, and an
  incomplete one is truncated. If only the process died, the batch may exist only in the page cache, so ``Wal`` syncs it
  before use.
- Deleting segments leaves the log without some of its oldest segments, which a snapshot covers.
- Writing or receiving a snapshot leaves a temporary file, which is removed, or the new snapshot. The log still has all
  its entries, and an interrupted transfer starts again.
- Installing a snapshot, before the RESET frame is written, leaves a log that lacks the snapshot's last entry. The log
  is discarded, and continues after the snapshot.
- Removing older snapshots leaves a third snapshot, or a damaged older one. The newest is used, and the leftovers are
  removed when the next snapshot is stored.

Before anything but temporary files is changed, this module and raft_storage.py raise CorruptionError unless:

- Each segment's name matches its header, so that an old file which reappears is not taken for the current one.
- Serial and batch numbers continue across segments, and each CONTINUE frame names the last entry read.
- Indexes have no gaps, and terms never decrease.
- The log begins at index 1, or no later than directly after the newest snapshot, and reaches as far as ``log-end``.
- The log or the snapshot reaches the commit index of the hard state.
- There is a log if there are snapshots. Otherwise the server would have forgotten its vote.

The file ``accept-loss`` (log_end.py) waives the last of these checks, and the one against ``log-end``.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path

from msgspec import structs

from pyconsul.errors import CorruptionError, StorageError
from pyconsul.raft.messages import NORMAL, NUMBER_MAX, Data, Entry, HardState
from pyconsul.storage import stored_data
from pyconsul.storage.files import Files, Guard, read_all
from pyconsul.storage.log_end import ACCEPT_LOSS, LogEnd, read_log_end
from pyconsul.storage.segment import (
    CONTINUE,
    ENTRY,
    HARD_STATE,
    HEADER_BYTES,
    MAX_FILE_BYTES,
    RESET,
    Batch,
    Segment,
    SegmentDamage,
    SegmentHeader,
    UnknownVersion,
    decode_header,
    decode_vote,
    ends_before_first_commit,
    read_batches,
    was_followed,
    written_bytes,
)
from pyconsul.storage.terms import UNKNOWN

SUFFIX = ".wal"
TEMPORARY = ".tmp"
PROGRESS_EVERY_BYTES = 1 << 20


def remedy(root: Path, truncated: bool = False) -> str:
    """Returns the operator's instructions for a corrupt data directory.

    Pass ``truncated`` if only the end of the log is lost. The text then also offers starting with ``accept-loss``.
    """
    text = (
        f"restore this server: stop it, move the directory {root} away and start it again: "
        "it gets its data from the leader (a server that is alone needs a backup"
    )
    if truncated:
        text += (
            f"; or it starts with what is left, without its last writes, if you create the file {root / ACCEPT_LOSS}"
        )
    return text + ")"


def segment_names(names: list[str]) -> list[str]:
    """Returns the names of the log segments in a directory listing, in order of creation."""
    return sorted(name for name in names if name.endswith(SUFFIX))


class Replay:
    """The state of the write-ahead log, built up by replaying its segments in order.

    - ``entries``: the entries after ``base_index``. The term at that index is ``base_term``, which may be UNKNOWN.
    - ``has_base``: whether a CONTINUE or RESET frame has been read, which makes ``base_index`` valid.
    - ``sequence``, ``end``: the number of the next batch, and its offset in the last segment.
    - ``torn_bytes``: the length of a torn write found after ``end``.
    - ``filled``: one more than the number of the last non-empty batch.
    - ``known_end``: the contents of the file ``log-end``.
    - ``stump``: the path of the last segment if it has no usable batch. With ``accepts_loss``, that segment is ignored.
    """

    def __init__(self, root: Path, files: Files, accepts_loss: bool = False) -> None:
        self.root = root
        self.known_end: LogEnd | None = None
        self.accepts_loss = accepts_loss
        self.stump: Path | None = None
        self.filled = 0
        self._files = files
        self.hard_state = HardState()
        self.entries: list[Entry] = []
        self.base_index = 0
        self.base_term = 0
        self.has_base = False
        self.segments: list[Segment] = []
        self.sequence = 0
        self.end = 0
        self.torn_bytes = 0

    def corruption(self, path: Path, offset: int, reason: str) -> CorruptionError:
        advice = remedy(self.root, truncated=path == self.stump)
        return CorruptionError(f"{path} is damaged at byte {offset}: {reason}; {advice}")

    def check_end(self, known: LogEnd | None) -> None:
        """Checks that the fully replayed log is as long as the file ``log-end`` says, and raises CorruptionError if
        not.

        The check passes if ``log-end`` is missing or damaged, and ``Wal`` then rewrites the file. It also passes if the
        file does not list the last segment, which means that a version before 0.4.0 has rotated the log or started a
        new one.
        """
        self.known_end = known
        last = self.segments[-1].path if self.segments else None
        if known is None or self.sequence >= known.batches:
            return
        if last is not None and last.name not in known.segments:
            return  # `log-end` is outdated: an older pyconsul, which ignores that file, has created this segment.
        if last is not None and last.name == known.segments[-1]:
            problem = f"{last} is damaged at byte {self.end}: the log is truncated"
        else:
            problem = f"{self.root / known.segments[-1]} is missing, so it is unknown how this server voted"
        lost = f"batches {self.sequence} to {known.batches - 1} were on disk, and are gone"
        raise CorruptionError(f"{problem} ({lost}); {remedy(self.root, truncated=True)}")

    @property
    def last_index(self) -> int:
        return self.base_index + len(self.entries)

    def term_at(self, index: int) -> int | None:
        """Returns the term of the entry at ``index``, or None if the replayed log does not record it."""
        if index == self.base_index and self.base_term != UNKNOWN:
            return self.base_term
        if not self.base_index < index <= self.last_index:
            return None
        return self.entries[index - self.base_index - 1].term

    def forget_entries(self) -> None:
        """Frees the replayed entries, keeping only the last index and term for validating the next segments."""
        if self.entries:
            self.base_index, self.base_term = self.last_index, self.entries[-1].term
            self.entries.clear()

    def read(self, path: Path, data: bytes, is_last: bool, progress: Callable[[int], None]) -> None:
        """Replays one segment file. Raises CorruptionError; StorageError when a newer version wrote it."""
        if is_last and ends_before_first_commit(data):
            self.stump = path
            if self.accepts_loss:
                return
        try:
            header = decode_header(data)
        except UnknownVersion as version:
            raise StorageError(f"{path}: {version.reason}: start the newer version that wrote it") from version
        except SegmentDamage as damage:
            raise self.corruption(path, damage.offset, damage.reason) from damage
        if path.name != header.name:
            raise self.corruption(path, 0, f"the header belongs to a file named {header.name}")
        if self.segments and header.serial != self.segments[-1].header.serial + 1:
            expected = self.segments[-1].header.serial + 1
            raise self.corruption(path, 0, f"segment {expected} is missing before this one")
        if self.segments and header.sequence != self.sequence:
            raise self.corruption(path, 0, f"batches {self.sequence} to {header.sequence - 1} are missing before it")
        segment = Segment(path, header)
        self.segments.append(segment)
        self.sequence = header.sequence
        self.end = HEADER_BYTES
        reported = 0
        try:
            for batch in read_batches(data, header):
                self._apply(segment, batch)
                self.sequence = batch.sequence + 1
                if batch.frames:
                    self.filled = self.sequence
                self.end = batch.end
                if batch.end - reported >= PROGRESS_EVERY_BYTES:
                    reported = batch.end
                    progress(reported)
        except SegmentDamage as damage:
            self._classify_damage(path, data, header, is_last, damage)
        if self.end == HEADER_BYTES:
            raise self.corruption(path, self.end, "the first batch is missing")

    def _classify_damage(
        self, path: Path, data: bytes, header: SegmentHeader, is_last: bool, damage: SegmentDamage
    ) -> None:
        """Decides whether damage in a segment is a torn last write or corruption.

        A torn write is recorded in ``torn_bytes``. Corruption raises CorruptionError.
        """
        if not is_last:
            why = "a later segment exists, so this was on disk"
        elif damage.start == HEADER_BYTES:
            why = "the first batch of a segment is on disk before the segment gets its name"
        elif was_followed(data, header, damage):
            why = "a later batch follows, so this was on disk"
        else:
            self.torn_bytes = written_bytes(data) - damage.start
            return
        raise self.corruption(path, damage.offset, f"{damage.reason} ({why})") from damage

    def _apply(self, segment: Segment, batch: Batch) -> None:
        entries = self.entries
        last = self.base_index + len(entries)
        last_term = entries[-1].term if entries else self.base_term
        touched = False
        for kind, term, index, payload, offset in batch.frames:
            if kind >= ENTRY:
                if index != last + 1:
                    if index > last or index < 1:
                        raise self.corruption(segment.path, offset, f"entry {index} stands after entry {last}")
                    self._truncate(segment, index)
                    entries = self.entries
                    last_term = entries[-1].term if entries else self.base_term
                if term > NUMBER_MAX:
                    raise self.corruption(segment.path, offset, f"entry {index} has the impossible term {term}")
                if term < last_term:
                    raise self.corruption(segment.path, offset, f"entry {index} of term {term} after term {last_term}")
                data: Data = payload
                if len(payload) >= stored_data.LARGE_BYTES and kind == ENTRY + NORMAL:
                    data = stored_data.StoredData(self._files, segment, offset, len(payload))
                entries.append(Entry(term, index, kind - ENTRY, data))
                last, last_term, touched = index, term, True
            elif kind == HARD_STATE:
                vote, forgotten = decode_vote(payload)
                self._hard_state(segment, HardState(term, vote, index, forgotten), offset)
            elif kind == RESET or (kind == CONTINUE and not self.has_base):
                self._reset(segment, index, term)
                entries, last, last_term = self.entries, index, term
            elif kind == CONTINUE:
                if index != last or (term != last_term and UNKNOWN not in (term, last_term)):
                    reason = f"this segment continues entry {index} of term {term}, but the log ends at {last}"
                    raise self.corruption(segment.path, offset, reason)
            else:
                raise self.corruption(segment.path, offset, f"records of kind {kind} are not known")
        if touched:
            segment.last = last
        if not self.has_base:
            raise self.corruption(segment.path, batch.start, "the segment does not say what it continues")

    def _truncate(self, segment: Segment, index: int) -> None:
        """Drops the replayed entries from ``index`` on, because a later record overwrites them."""
        if index > self.base_index:
            del self.entries[index - self.base_index - 1 :]
        else:
            # The overwritten part began in segments that are deleted by now.
            self.entries.clear()
            self.base_index, self.base_term = index - 1, UNKNOWN
        supersede(self.segments, index)
        segment.last = min(segment.last, index - 1)

    def _reset(self, segment: Segment, index: int, term: int) -> None:
        self.entries.clear()
        self.base_index, self.base_term, self.has_base = index, term, True
        supersede(self.segments, 1)
        segment.last = 0

    def _hard_state(self, segment: Segment, hard_state: HardState, offset: int) -> None:
        if hard_state.term > NUMBER_MAX:
            # This term must come from a forged message, as older versions adopted any term. It is ignored, because no
            # election could follow the largest storable term. No leader was elected in it, or the log would have
            # entries of that term, so only the previous vote is binding.
            hard_state = structs.replace(self.hard_state, commit=hard_state.commit)
        if hard_state.term < self.hard_state.term:
            reason = f"term {hard_state.term} stands after term {self.hard_state.term}"
            raise self.corruption(segment.path, offset, reason)
        self.hard_state = hard_state


def supersede(segments: list[Segment], index: int) -> None:
    """Marks the entries from ``index`` on as overwritten in these segments."""
    for segment in reversed(segments):
        if segment.last and segment.last < index:
            break
        segment.last = min(segment.last, index - 1)


def replay(root: Path, files: Files, guard: Guard, progress: Callable[[int], None]) -> Replay:
    """Reads all segments in ``root``, changing nothing. ``progress`` is called with the number of bytes done.

    Raises CorruptionError, StorageError.
    """
    with guard.reading(root):
        present = files.names(root)
    result = Replay(root, files, ACCEPT_LOSS in present)
    names = segment_names(present)
    done = 0
    for name in names:
        path = root / name
        with guard.reading(path):
            data = read_file(files, path)
        if data is None:
            raise result.corruption(path, MAX_FILE_BYTES, "no segment is that large")
        result.read(path, data, name == names[-1], partial(_report, progress, done))
        done += len(data)
        progress(done)
    if not result.accepts_loss:
        result.check_end(read_log_end(root, files, guard))
    return result


def _report(progress: Callable[[int], None], before: int, part: int) -> None:
    progress(before + part)


def read_file(files: Files, path: Path) -> bytes | None:
    """Reads a whole segment file, or returns None if it is too large to be a segment. Raises ``OSError`` on failure."""
    handle = files.open_read(path)
    try:
        size = files.size(handle)
        return None if size > MAX_FILE_BYTES else read_all(files, handle, size)
    finally:
        files.close(handle)
