"""The key history: earlier values of keys, retained compactly for a while. Design: docs/design/history.md.

The newest change of each key is *open*: rapid changes are coalesced into it, so that locks and heartbeats take no
space. A change that is followed by another one is closed, and goes into a page with others.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import NamedTuple

import msgspec

from pyconsul.model.history import Change, HistoryRow
from pyconsul.model.kv import KVEntry
from pyconsul.state.history_pages import PAGE_BYTES, DeletedTree, Page, change_of, estimated_size, pack, unpack
from pyconsul.state.sorted_map import Slice

QUICK_MS = 60_000
"""Changes of a key within this interval count as rapid."""
PACE_MAX = 10
"""After this many rapid changes in a row, further ones are coalesced; edits by hand do not reach it. The delete of a
key that existed before the run is still recorded separately.
"""
LOCK_PACE = 1000
"""The pace while a session holds the key: its changes are coalesced from the start."""
RUN_MS = 24 * 3600 * 1000
"""The longest run of coalesced changes: a key that changes constantly keeps one value per day."""
OPEN_MAX = 8192
OPEN_BYTES_MAX = 8 << 20
CLOSED_AT_ONCE = 64
SMALL_TREE_KEYS = 250
SMALL_TREE_BYTES = 256 * 1024
"""Recursive deletes up to these limits are recorded key by key."""
TIDIED_AT_ONCE = 4
"""Pages per ``tidy`` call, about a millisecond each."""
ROW_CHANGES = 256

HEAD, PAGE, CLOSED, OPEN = 0, 1, 2, 3
"""Kinds of rows in snapshots."""


class TreeDelete:
    """A large recursive delete."""

    __slots__ = ("entries", "prefix")

    def __init__(self, prefix: bytes, entries: Slice[KVEntry]) -> None:
        self.prefix = prefix
        self.entries = entries


Note = tuple[KVEntry | None, KVEntry | None] | TreeDelete
"""One write of a command: a key's entry before and after, or a large recursive delete."""


class Purge(NamedTuple):
    """A pending purge of the changes of a key or prefix, up to an index."""

    key: bytes
    recurse: bool
    up_to: int

    def has(self, change: Change) -> bool:
        if change.index > self.up_to:
            return False
        return change.key.startswith(self.key) if self.recurse else change.key == self.key


_encode = msgspec.msgpack.Encoder().encode
_decode_number = msgspec.msgpack.Decoder(int).decode
_decode_changes = msgspec.msgpack.Decoder(list[Change]).decode


class History:
    """``since``: the history is complete after this index. ``now``: the time in the last audit header.

    ``notes``: the KV writes of the command that is being applied, if ``on``.
    """

    row_type = HistoryRow

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Turns the history off, and drops everything."""
        self.on = False
        self.since = 0
        self.since_at = 0
        self.now = 0
        self.notes: list[Note] = []
        self.pages: list[Page | DeletedTree] = []
        self.closed: list[Change] = []
        self.open: dict[bytes, Change] = {}
        """The changes that may still be coalesced, by key, in the order in which they were opened."""
        self.in_memory: list[Page] = []
        """Pages that have not been spilled to disk yet."""
        self.forgotten: list[Purge] = []
        """Pending purges: pages may still hold these changes, but reads must not return them."""
        self._trees: list[DeletedTree] = []
        self._closed_bytes = 0
        self._open_bytes = 0

    # On and off

    def begin(self, index: int, at: int) -> None:
        """``at``: the time, in milliseconds since 1970."""
        self.clear()
        self.on, self.since, self.since_at, self.now = True, index, at, at

    def drop(self, up_to: int, at: int) -> None:
        """Drops all changes up to this index. ``at``: the time of that index."""
        if up_to > self.since:
            self.since, self.since_at = up_to, at
            self.pages = [page for page in self.pages if page.index > up_to]
            self.in_memory = [page for page in self.in_memory if page.index > up_to]

    # Changes

    def note_removed(self, prefix: bytes, entries: Slice[KVEntry]) -> None:
        """Adds a recursive delete to ``notes``. The caller must not modify ``entries`` afterwards."""
        if is_small(entries):
            self.notes += [(entry, None) for block in entries.blocks for entry in block.values()]
        else:
            self.notes.append(TreeDelete(prefix, entries))

    def take(self, index: int, at: int, by: bytes) -> None:
        """Records the ``notes`` of the command at this index. ``at`` 0: use the previous command's time."""
        if at:
            self.now = at
        else:
            at = self.now
        opened = self.open
        for note in self.notes:
            if type(note) is TreeDelete:
                self._record_tree(note, index, at, by)
                continue
            old, new = note  # type: ignore[misc]
            key = new.key if new is not None else old.key  # type: ignore[union-attr]
            last = opened.get(key)
            if last is not None:
                if last.index == index:  # a transaction has changed it twice
                    last.gone = new is None
                    continue
                if (
                    last.pace >= PACE_MAX
                    and (new is not None or old.create_index >= last.first_index)  # type: ignore[union-attr]
                    and (at - last.at < QUICK_MS or (old is not None and old.session))
                    and at - last.first_at < RUN_MS
                ):
                    last.index = index
                    last.at = at
                    last.by = by
                    last.count += 1
                    last.gone = new is None
                    if new is None and last.size < 0 and last.pace == LOCK_PACE:
                        self._remove_open(last)  # a lock key that was created and deleted again
                    continue
            self._add(key, last, change_of(old, key, index, at, by, _pace(last, at, old, new), new is None))
        self.notes.clear()

    def _add(self, key: bytes, last: Change | None, change: Change) -> None:
        if last is not None:
            self._close(last)
        self.open[key] = change
        self._open_bytes += estimated_size(change)
        if len(self.open) > OPEN_MAX or self._open_bytes > OPEN_BYTES_MAX:
            self._make_room()

    def _remove_open(self, change: Change) -> int:
        """Removes an open change. Returns its estimated size."""
        del self.open[change.key]
        size = estimated_size(change)
        self._open_bytes -= size
        return size

    def _close(self, change: Change) -> None:
        size = self._remove_open(change)
        is_transient = change.size < 0 and change.gone and change.count > 1
        if is_transient or change.index <= self.since:
            return
        self.closed.append(change)
        self._closed_bytes += size
        if self._closed_bytes >= PAGE_BYTES:
            self._seal()

    def _make_room(self) -> None:
        """Closes some of the oldest open changes. Those of keys that still change rapidly get a second chance."""
        oldest = list(islice(self.open.values(), CLOSED_AT_ONCE))
        idle = [each for each in oldest if each.pace < PACE_MAX or self.now - each.at >= QUICK_MS]
        before = self._open_bytes
        for each in idle or oldest:
            self._close(each)
            if before - self._open_bytes >= PAGE_BYTES:
                return
        if idle:
            for each in oldest:
                if each.key in self.open:
                    self.open[each.key] = self.open.pop(each.key)

    def _seal(self) -> None:
        changes, self.closed, self._closed_bytes = self.closed, [], 0
        if changes:
            page = Page(pack(changes), max(each.index for each in changes), max(each.at for each in changes))
            self._put(page)

    def _put(self, page: Page) -> None:
        self.pages.append(page)
        self.in_memory.append(page)

    def _record_tree(self, removed: TreeDelete, index: int, at: int, by: bytes) -> None:
        for change in [each for each in self.open.values() if each.key.startswith(removed.prefix)]:
            self._close(change)
        self._seal()
        tree = DeletedTree(removed.entries, index, at, by)
        self.pages.append(tree)
        self._trees.append(tree)

    # Deferred work

    def tidy(self) -> None:
        """Does a few milliseconds of the work that large deletes and ``forget`` have deferred. Call it regularly."""
        for _ in range(TIDIED_AT_ONCE):
            if not self._tidy_one():
                return

    def _tidy_one(self) -> bool:
        if self._trees:
            tree = self._trees[0]
            made = tree.make_page()
            if made is not None:
                self.in_memory.append(made)
                return True
            self._trees.pop(0)
            if tree in self.pages:  # it may have been dropped
                at = self.pages.index(tree)
                self.pages[at : at + 1] = tree.pages
            return True
        if not self.forgotten:
            return False
        last = self.forgotten[-1].up_to
        for at, page in enumerate(self.pages):
            if isinstance(page, Page) and page.cleaned < last:
                clean = purged(page, self.forgotten)
                clean.cleaned = last
                if clean is not page:
                    self.pages[at] = clean
                    self.in_memory.append(clean)
                return True
        self.forgotten = []
        return False

    # Purging

    def forget(self, key: bytes, recurse: bool, index: int) -> None:
        """Hides the history of a key or prefix at once. ``tidy`` purges it from the pages later."""
        last = Purge(key, recurse, index)
        for change in [each for each in self.open.values() if last.has(each)]:
            self._remove_open(change)
        self.closed = [each for each in self.closed if not last.has(each)]
        self._closed_bytes = sum(map(estimated_size, self.closed))
        if self.pages:
            self.forgotten.append(last)

    # Sizes

    @property
    def size(self) -> int:
        """Bytes of all pages."""
        return sum(page.size for page in self.pages)

    def excess(self, bytes_max: int, oldest_at: int) -> tuple[int, int]:
        """The index up to which changes must be dropped to meet the limits, and its time; (0, 0) if they are met."""
        left, up_to = self.size, (0, 0)
        is_large = left > bytes_max
        for page in self.pages:
            if is_large and left > bytes_max * 9 // 10:
                up_to = max(up_to, (page.index, page.at))
            left -= page.size
        changes = chain(self.pages, self.closed, self.open.values())
        old = [(each.index, each.at) for each in changes if each.index > self.since and each.at < oldest_at]
        return max(up_to, *old) if old else up_to

    # Snapshots

    def freeze(self) -> HistoryView:
        if not self.on:
            return HistoryView([], [], [])
        head = HistoryRow(HEAD, self.since, self.since_at, _encode(self.now))
        lists = [*_rows(CLOSED, self.closed), *_rows(OPEN, list(self.open.values()))]
        return HistoryView([head, *lists], list(self.pages), list(self.forgotten))

    def load(self, rows: Sequence[HistoryRow]) -> None:
        self.clear()
        self.extend(rows)

    def extend(self, rows: Sequence[HistoryRow]) -> None:
        for row in rows:
            if row.kind == HEAD:
                self.on, self.since, self.since_at, self.now = True, row.index, row.at, _decode_number(row.data)
            elif row.kind == PAGE:
                self._put(Page(row.data, row.index, row.at))
            else:
                changes = _decode_changes(row.data)
                if row.kind == CLOSED:
                    self.closed += changes
                    self._closed_bytes += sum(map(estimated_size, changes))
                else:
                    self.open.update((each.key, each) for each in changes)
                    self._open_bytes += sum(map(estimated_size, changes))


class HistoryView:
    """A point-in-time view of the history's rows, for a snapshot. Pages are read lazily."""

    def __init__(self, rows: list[HistoryRow], pages: list[Page | DeletedTree], forgotten: list[Purge]) -> None:
        self._rows = rows
        self._pages = pages
        self._forgotten = forgotten

    def __len__(self) -> int:
        """Excludes the pages, whose number is not known until all are built."""
        return len(self._rows)

    def __iter__(self) -> Iterator[HistoryRow]:
        yield from self._rows
        for each in self._pages:
            for page in each.all_pages() if isinstance(each, DeletedTree) else (each,):
                yield HistoryRow(PAGE, page.index, page.at, purged(page, self._forgotten).read())


def is_small(entries: Slice[KVEntry]) -> bool:
    return len(entries) <= SMALL_TREE_KEYS and (
        sum(len(entry.value) for block in entries.blocks for entry in block.rows.values()) <= SMALL_TREE_BYTES
    )


def purged(page: Page, forgotten: Sequence[Purge]) -> Page:
    """The page without its purged changes; the same object if it has none."""
    later = [each for each in forgotten if each.up_to > page.cleaned]
    if not later:
        return page
    data = page.read()
    if not any(unpack(data, each.key) for each in later):
        return page
    changes = unpack(data)
    left = [change for change in changes if not any(each.has(change) for each in later)]
    return page if len(left) == len(changes) else Page(pack(left), page.index, page.at)


def _rows(kind: int, changes: Sequence[Change]) -> Iterator[HistoryRow]:
    """Encodes eagerly, because open changes are mutable."""
    for begin in range(0, len(changes), ROW_CHANGES):
        yield HistoryRow(kind, 0, 0, _encode(changes[begin : begin + ROW_CHANGES]))


def _pace(last: Change | None, at: int, old: KVEntry | None, new: KVEntry | None) -> int:
    if (old is not None and old.session) or (new is not None and new.session):
        return LOCK_PACE
    return min(last.pace + 1, PACE_MAX) if last is not None and at - last.at < QUICK_MS else 1
