"""Replays the log at startup. Which corruption is repaired and which is fatal: docs/design/storage.md, "After a
crash".

What a crash leaves at each point, and what the next start makes of it:

- Creating a segment: a temporary file, which is removed, or a segment without entries. The state is the old one.
- Writing a batch, or truncating a failed one: any subset of its sectors. A complete batch counts, and any other is
  truncated. If only the process died, the batch may be in the page cache alone, so ``Wal`` syncs it before use.
- Deleting segments: some of the oldest are gone, and a snapshot covers them.
- Writing or receiving a snapshot: a temporary file, which is removed, or the new snapshot. The log still has all its
  entries, and an interrupted transfer starts again.
- Before the RESET frame: a snapshot that the log does not lead to. The log is discarded, and continues after it.
- Removing older snapshots: a third one, or a damaged older one. The newest counts, and the next one removes the rest.

Before anything but temporary files is changed, this module and raft_storage.py raise CorruptionError unless:

- Each segment's name matches its header, so that an old file which reappears is not taken for the current one.
- Serial and batch numbers continue across segments, and each CONTINUE frame names the last entry read.
- Indexes have no gaps, and terms never decrease.
- The log begins at index 1, or no later than directly after the newest snapshot, and reaches as far as ``log-end``.
- The log or the snapshot reaches the commit index of the hard state.
- There is a log if there are snapshots. Otherwise the server would have forgotten its vote.
"""

from __future__ import annotations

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
    """The operator's instructions for a corrupt data directory. ``truncated``: only the end of the log is lost."""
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
    """The segments among a directory's names, in order of creation."""
    return sorted(name for name in names if name.endswith(SUFFIX))


class Replay:
    """The log as far as it was replayed.

    ``entries`` are those after ``base_index``, whose term is ``base_term`` (possibly UNKNOWN). ``sequence`` is the
    number of the next batch and ``end`` its offset in the last segment. ``torn_bytes`` were found after ``end``.
    ``has_base``: a CONTINUE or RESET frame was seen, so ``base_index`` is valid. ``filled``: the number after the last
    batch that is not empty. ``known_end``: what ``log-end`` says. ``stump``: a last segment without a usable
    batch, which is left out with ``accepts_loss``.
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
        """Raises CorruptionError if the log, replayed to its end, lacks batches that were on disk.

        It passes if ``log-end`` is missing or damaged (``Wal`` writes it again), or does not name the last segment:
        then a version before 0.4.0 has rotated the log, or begun another one.
        """
        self.known_end = known
        last = self.segments[-1].path if self.segments else None
        if known is None or self.sequence >= known.batches:
            return
        if last is not None and last.name not in known.segments:
            return  # another log, which an older version has begun in this directory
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
        """None: no such entry is stored (or the base's term is not known)."""
        if index == self.base_index and self.base_term != UNKNOWN:
            return self.base_term
        if not self.base_index < index <= self.last_index:
            return None
        return self.entries[index - self.base_index - 1].term

    def forget_entries(self) -> None:
        """Keeps only what is needed to validate the segments that follow."""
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
        """A torn tail is remembered in ``torn_bytes``; everything else raises CorruptionError."""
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
        """An entry at ``index`` supersedes what is stored there and after it."""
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
            # A forged term: earlier versions adopted any term, and no election can follow the largest storable one. No
            # leader was elected in it, or it would have entries; so only the previous vote is binding.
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
    """The whole segment; None when it is larger than a segment can be. Raises ``OSError``."""
    handle = files.open_read(path)
    try:
        size = files.size(handle)
        return None if size > MAX_FILE_BYTES else read_all(files, handle, size)
    finally:
        files.close(handle)
