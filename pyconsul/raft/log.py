"""The log in memory, and which part of it is on disk, committed and applied.

What always holds between the positions:

    offset <= applied <= applying <= commit <= last_index
    stable <= handed <= last_index
    offset <= handed

Entries up to ``offset`` were dropped, and are covered by a snapshot on disk. That snapshot can be ahead of ``stable``.
Entries up to ``handed`` were given to the driver for storing, and those up to ``stable`` are known to be on disk.
Entries up to ``applying`` were given to the driver for applying.

``commit`` may be above ``stable``: a majority of other servers has those entries (Raft dissertation, section 10.2.1).
"""

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterable, Sequence
from operator import attrgetter

from pyconsul.errors import LogConflictError
from pyconsul.raft.messages import Entry, Position, SnapshotMeta
from pyconsul.system.invariant import invariant

_term_of = attrgetter("term")


def data_bytes(entries: Iterable[Entry]) -> int:
    return sum([len(entry.data) for entry in entries])


def _conflict(leaders: Position, own: Position) -> LogConflictError:
    return LogConflictError(
        f"this server's log contradicts the leader's: the leader has entry {leaders[1]} of term {leaders[0]}, which "
        f"rules out this server's committed entry {own[1]} of term {own[0]}. This happens after a recovery with "
        "peers.json, if the new leader lacked entries of this server. Move the folder raft out of this server's data "
        "directory and start it again: it gets its data from the leader. But if the recovery was a mistake, keep that "
        "folder, and follow 'Abandon a recovery' in docs/operate/recovery.md"
    )


class Log:
    """A list of the entries from ``offset + 1`` to ``last_index``. Earlier ones are in a snapshot."""

    __slots__ = (
        "_batches", "applied", "applying", "bytes_added", "commit", "entries", "handed", "last_index", "offset",
        "offset_term", "snapshot", "stable",
    )  # fmt: skip

    def __init__(self, entries: Sequence[Entry], snapshot: SnapshotMeta | None, commit: int) -> None:
        """Builds the log from the entries found on disk, leaving out those that do not continue from the snapshot."""
        self.snapshot = snapshot
        covered = snapshot.index if snapshot is not None else 0
        self.offset = covered
        self.offset_term = snapshot.term if snapshot is not None else 0
        self.entries: list[Entry] = []
        if entries:
            first, last = entries[0].index, entries[-1].index
            invariant(last - first + 1 == len(entries), "the stored log has a gap", first=first, last=last)
            invariant(first <= covered + 1, "entries after the snapshot are missing", first=first, snapshot=covered)
            if first == covered + 1:
                self.entries = list(entries)
            elif last >= covered and entries[covered - first].term == self.offset_term:
                # The first entry becomes the dummy entry at the offset: only its term is ever needed.
                self.offset, self.offset_term = first, entries[0].term
                self.entries = list(entries[1:])
        self.last_index = self.offset + len(self.entries)
        # The bytes appended since the snapshot that this server started from. The count never decreases, not even when
        # entries are dropped or overwritten.
        self.bytes_added = data_bytes(self.entries[covered - self.offset :])
        self.stable = self.handed = self.last_index
        self.applied = self.applying = covered
        self.commit = max(covered, min(commit, self.last_index))
        # The batches that the driver is storing, oldest first. Each has its last index, the term of that entry, and the
        # index up to which the batch has not been overwritten since.
        self._batches: deque[list[int]] = deque()

    @property
    def last_term(self) -> int:
        return self.entries[-1].term if self.entries else self.offset_term

    def term(self, index: int) -> int | None:
        """Returns the term of the entry at ``index``, or None if that entry is not in the log."""
        position = index - self.offset
        if position == 0:
            return self.offset_term
        if 0 < position <= len(self.entries):
            return self.entries[position - 1].term
        return None

    def known_term(self, index: int) -> int:
        term = self.term(index)
        if term is None:
            invariant(False, "not in the log", index=index, offset=self.offset, last=self.last_index)
            raise AssertionError
        return term

    @property
    def end(self) -> Position:
        return self.last_term, self.last_index

    def up_to_date(self, last_index: int, last_term: int) -> bool:
        """Returns whether a log with this last entry is at least as up-to-date as this log (dissertation, 3.6.1)."""
        return (last_term, last_index) >= self.end

    def check_against_leader(self, index: int, term: int) -> None:
        """Checks that the leader's entry at ``index`` is consistent with all entries that this server has committed.

        Raises LogConflictError otherwise. A leader has all committed entries (Raft dissertation, section 3.6), unless a
        recovery has declared entries committed that the leader lacks. If ``index`` is not among the committed entries
        in memory, it is compared with the nearest of them, because terms never decrease along a log.

        The entries to check are the one before an append, those in it, the last one of a snapshot, and a read index.
        Late and repeated messages pass, because they name entries of the same log. Vote requests and messages of
        earlier terms are not checked.
        """
        nearest = self.commit if index > self.commit else max(index, self.offset)
        own = self.known_term(nearest)
        if (index >= nearest and term < own) or (index <= nearest and term > own):
            raise _conflict((term, index), (own, nearest))

    # ---- growing and shrinking

    def append(self, entries: list[Entry]) -> None:
        """Adds entries that follow the last one."""
        first, last = entries[0].index, self.last_index
        invariant(first == last + 1, "entries must follow the log", first=first, last=last)
        self.entries += entries
        self.last_index += len(entries)
        self.bytes_added += data_bytes(entries)

    def find_conflict(self, entries: list[Entry]) -> int:
        """Returns the position in ``entries`` of the first one that this log lacks, or has with another term.

        Returns ``len(entries)`` if the log has them all. The entries must follow one that is in the log. Two logs with
        the same term at an index agree in everything before it, so it is usually enough to compare the last common
        index.
        """
        start = entries[0].index - self.offset - 1
        common = min(len(entries), len(self.entries) - start)
        if common <= 0 or self.entries[start + common - 1].term == entries[common - 1].term:
            return max(common, 0)
        mine = self.entries
        for position in range(common):
            if mine[start + position].term != entries[position].term:
                return position
        return common

    def truncate(self, index: int) -> None:
        """Drops the entries from ``index`` on, because another leader's entries replace them."""
        invariant(index > self.commit, "a committed entry would be overwritten", index=index, commit=self.commit)
        del self.entries[index - self.offset - 1 :]
        self.last_index = self.offset + len(self.entries)
        self._invalidate(index)

    def _invalidate(self, index: int) -> None:
        before = index - 1
        self.stable = min(self.stable, before)
        self.handed = min(self.handed, before)
        for batch in self._batches:
            batch[2] = min(batch[2], before)

    def compact(self, index: int) -> None:
        """Drops the entries up to ``index`` from memory."""
        if index <= self.offset:
            return
        invariant(index <= self.applied, "entries not yet applied would be dropped", index=index, applied=self.applied)
        invariant(
            self.snapshot is not None and index <= self.snapshot.index,
            "entries that no snapshot covers would be dropped", index=index, snapshot=self.snapshot,
        )  # fmt: skip
        self.offset_term = self.known_term(index)
        del self.entries[: index - self.offset]
        self.offset = index

    def before_tail(self, index: int, max_entries: int, max_bytes: int) -> int:
        """Returns the index up to which ``compact`` may drop entries after a snapshot at ``index``.

        At most ``max_entries`` entries with ``max_bytes`` bytes are kept before ``index``.
        """
        tail = self.entries[max(0, index - max_entries - self.offset) : index - self.offset]
        size = 0
        for count, entry in enumerate(reversed(tail)):
            size += len(entry.data)
            if size > max_bytes:
                return index - count
        return index - len(tail)

    def install(self, meta: SnapshotMeta) -> bool:
        """Makes the log begin after a snapshot from which the state machine was just restored.

        Returns True if the log has the snapshot's last entry, so that the later entries are kept. Otherwise all entries
        are dropped. Raises LogConflictError.
        """
        self.check_against_leader(meta.index, meta.term)
        kept = self.term(meta.index) == meta.term
        if kept:
            del self.entries[: meta.index - self.offset]
        else:
            # The log ends before the snapshot, or it diverged with entries that were never committed.
            commit = self.commit
            invariant(commit <= meta.index, "a snapshot contradicts the log", commit=commit, snapshot=meta.index)
            self._invalidate(self.offset + 1)
            self.entries.clear()
        self.offset, self.offset_term = meta.index, meta.term
        self.last_index = self.offset + len(self.entries)
        self.stable = max(self.stable, meta.index)
        self.handed = max(self.handed, meta.index)
        self.commit = max(self.commit, meta.index)
        self.applying = self.applied = meta.index
        self.snapshot = meta
        return kept

    # ---- work for the driver

    def take_unstored(self) -> list[Entry]:
        """Returns the entries that the driver must store next. Each index is returned once, unless it is
        overwritten.
        """
        if self.handed == self.last_index:
            return []
        entries = self.entries[self.handed - self.offset :]
        self.handed = self.last_index
        self._batches.append([self.last_index, entries[-1].term, self.last_index])
        return entries

    def persisted(self, index: int, term: int) -> bool:
        """Records that all batches up to the one that ends at ``index`` are on disk. Returns whether ``stable`` grew.

        Comparing the term with the log's is not enough: an entry can be overwritten and come back (Raft dissertation,
        figure 3.7), and a report for the first write must not count for the second. So each batch remembers how much of
        it is still in the log.
        """
        batches = self._batches
        if not any(batch[0] == index and batch[1] == term for batch in batches):
            return False
        stable = self.stable
        while True:
            batch = batches.popleft()
            stable = max(stable, batch[2])
            if batch[0] == index and batch[1] == term:
                break
        grew = stable > self.stable
        self.stable = stable
        return grew

    def stored(self, entries: Iterable[Entry]) -> None:
        """Replaces entries that are on disk with equal ones that read their data from there on demand."""
        for entry in entries:
            if entry.index <= self.stable and entry.index > self.offset and self.term(entry.index) == entry.term:
                self.entries[entry.index - self.offset - 1] = entry

    def take_committed(self, limit: int) -> list[Entry]:
        """Returns up to ``limit`` committed entries that were not yet given to the driver for applying."""
        if self.applying == self.commit:
            return []
        start = self.applying - self.offset
        entries = self.entries[start : min(start + limit, self.commit - self.offset)]
        self.applying += len(entries)
        return entries

    def set_applied(self, index: int) -> None:
        if index > self.applied:
            invariant(index <= self.applying, "applied more than was handed out", index=index, handed=self.applying)
            self.applied = index

    # ---- for replication

    def batch(self, start: int, max_entries: int, max_bytes: int) -> list[Entry]:
        """Returns as many entries from ``start`` on as fit the limits, but at least one."""
        position = start - self.offset - 1
        entries = self.entries[position : position + max_entries]
        size = 0
        for count, entry in enumerate(entries):
            size += len(entry.data)
            if size > max_bytes and count:
                return entries[:count]
        return entries

    def first_of_term(self, index: int) -> int:
        """Returns the first index in the log that has the same term as the entry at ``index``."""
        term = self.known_term(index)
        position = bisect_left(self.entries, term, hi=max(index - self.offset, 0), key=_term_of)
        return self.offset + position + 1

    def last_of_term(self, term: int) -> int:
        """Returns the index of the last entry of this term, or 0 if there is none."""
        position = bisect_right(self.entries, term, key=_term_of)
        if position and self.entries[position - 1].term == term:
            return self.offset + position
        return self.offset if self.offset_term == term else 0
