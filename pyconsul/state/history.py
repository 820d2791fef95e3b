"""What keys were before their changes: kept for a while, in little space. Design: docs/design/history.md.

The newest change of each key is *open*: quick changes in a row become one, so that locks and heartbeats take no space.
A change that is followed by another one is closed, and goes into a page with others.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import NamedTuple

import msgspec

from pyconsul.model.history import Change, HistoryRow
from pyconsul.model.kv import KVEntry
from pyconsul.state.history_pages import PAGE_BYTES, Page, Tree, change_of, pack, unpack, weight
from pyconsul.state.sorted_map import Slice

QUICK_MS = 60_000
"""Changes of a key that are less apart follow each other quickly."""
PACE_MAX = 10
"""After so many quick changes in a row, further ones are not kept by themselves. People do not get there. Only the end
of a key that was there before them is."""
LOCK_PACE = 1000
"""The pace of changes while a session holds the key: they are quick from the beginning."""
RUN_MS = 24 * 3600 * 1000
"""A key that never rests keeps one value for each day."""
OPEN_MAX = 8192
OPEN_BYTES_MAX = 8 << 20
CLOSED_AT_ONCE = 64
SMALL_TREE_KEYS = 250
SMALL_TREE_BYTES = 256 * 1024
"""So many keys that are deleted at once are noted one by one."""
TIDIED_AT_ONCE = 4
"""Pages, of about a millisecond each."""
ROW_CHANGES = 256

HEAD, PAGE, CLOSED, OPEN = 0, 1, 2, 3
"""Kinds of rows in snapshots."""


class Removed:
    """All keys with a prefix were deleted, and they were many."""

    __slots__ = ("entries", "prefix")

    def __init__(self, prefix: bytes, entries: Slice[KVEntry]) -> None:
        self.prefix = prefix
        self.entries = entries


Note = tuple[KVEntry | None, KVEntry | None] | Removed
"""What a command did: a key before and after, or many keys."""


class Forgotten(NamedTuple):
    """Changes up to an index of a key, or of all that start with it, must go."""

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
    """``since``: all later changes are known. ``now``: the time of the last command that tells its time.

    ``notes``: what the command that is being applied has done to keys, if ``on``.
    """

    row_type = HistoryRow

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Ends it, and drops everything."""
        self.on = False
        self.since = 0
        self.since_at = 0
        self.now = 0
        self.notes: list[Note] = []
        self.pages: list[Page | Tree] = []
        self.closed: list[Change] = []
        self.open: dict[bytes, Change] = {}
        """The changes that may still grow, by key; those that were opened first are in front."""
        self.in_memory: list[Page] = []
        """Pages that nobody has put on the disk yet."""
        self.forgotten: list[Forgotten] = []
        """What pages may still hold though nobody may see it any more."""
        self._trees: list[Tree] = []
        self._closed_bytes = 0
        self._open_bytes = 0

    # On and off

    def begin(self, index: int, at: int) -> None:
        """``at``: the time, in milliseconds since 1970."""
        self.clear()
        self.on, self.since, self.since_at, self.now = True, index, at, at

    def drop(self, up_to: int, at: int) -> None:
        """Drops all changes up to this index, which was at this time."""
        if up_to > self.since:
            self.since, self.since_at = up_to, at
            self.pages = [page for page in self.pages if page.index > up_to]
            self.in_memory = [page for page in self.in_memory if page.index > up_to]

    # Changes

    def note_removed(self, prefix: bytes, entries: Slice[KVEntry]) -> None:
        """For ``notes``: all keys with a prefix were deleted. ``entries``: nobody else may take anything out of it."""
        if is_small(entries):
            self.notes += [(entry, None) for block in entries.blocks for entry in block.values()]
        else:
            self.notes.append(Removed(prefix, entries))

    def take(self, index: int, at: int, by: bytes) -> None:
        """Keeps what the command at this index has done. ``at`` 0: about the time of the last one."""
        if at:
            self.now = at
        else:
            at = self.now
        opened = self.open
        for note in self.notes:
            if type(note) is Removed:
                self._take_tree(note, index, at, by)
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
                        self._take_out(last)  # a lock that came and went
                    continue
            self._add(key, last, change_of(old, key, index, at, by, _pace(last, at, old, new), new is None))
        self.notes.clear()

    def _add(self, key: bytes, last: Change | None, change: Change) -> None:
        if last is not None:
            self._close(last)
        self.open[key] = change
        self._open_bytes += weight(change)
        if len(self.open) > OPEN_MAX or self._open_bytes > OPEN_BYTES_MAX:
            self._make_room()

    def _take_out(self, change: Change) -> int:
        """Returns its weight."""
        del self.open[change.key]
        size = weight(change)
        self._open_bytes -= size
        return size

    def _close(self, change: Change) -> None:
        size = self._take_out(change)
        came_and_went = change.size < 0 and change.gone and change.count > 1
        if came_and_went or change.index <= self.since:
            return
        self.closed.append(change)
        self._closed_bytes += size
        if self._closed_bytes >= PAGE_BYTES:
            self._seal()

    def _make_room(self) -> None:
        """Closes some of the oldest. Those that still change quickly get a second chance."""
        oldest = list(islice(self.open.values(), CLOSED_AT_ONCE))
        resting = [each for each in oldest if each.pace < PACE_MAX or self.now - each.at >= QUICK_MS]
        before = self._open_bytes
        for each in resting or oldest:
            self._close(each)
            if before - self._open_bytes >= PAGE_BYTES:
                return
        if resting:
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

    def _take_tree(self, removed: Removed, index: int, at: int, by: bytes) -> None:
        for change in [each for each in self.open.values() if each.key.startswith(removed.prefix)]:
            self._close(change)
        self._seal()
        tree = Tree(removed.entries, index, at, by)
        self.pages.append(tree)
        self._trees.append(tree)

    # Work that is left

    def tidy(self) -> None:
        """Does a few milliseconds of the work that large deletes, and ``forget``, have left. Call it regularly."""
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
                clean = cleaned(page, self.forgotten)
                clean.cleaned = last
                if clean is not page:
                    self.pages[at] = clean
                    self.in_memory.append(clean)
                return True
        self.forgotten = []
        return False

    # Forgetting

    def forget(self, key: bytes, recurse: bool, index: int) -> None:
        """Nobody sees the past of this key any more, or of all keys that start with it. ``tidy`` removes it."""
        last = Forgotten(key, recurse, index)
        for change in [each for each in self.open.values() if last.has(each)]:
            self._take_out(change)
        self.closed = [each for each in self.closed if not last.has(each)]
        self._closed_bytes = sum(map(weight, self.closed))
        if self.pages:
            self.forgotten.append(last)

    # Sizes

    @property
    def size(self) -> int:
        """Bytes of all pages."""
        return sum(page.size for page in self.pages)

    def excess(self, bytes_max: int, oldest_at: int) -> tuple[int, int]:
        """Up to which index changes have to go, so that it keeps to these limits, and its time; (0, 0) if it does."""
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

    def freeze(self) -> Frozen:
        if not self.on:
            return Frozen([], [], [])
        head = HistoryRow(HEAD, self.since, self.since_at, _encode(self.now))
        lists = [*_rows(CLOSED, self.closed), *_rows(OPEN, list(self.open.values()))]
        return Frozen([head, *lists], list(self.pages), list(self.forgotten))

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
                    self._closed_bytes += sum(map(weight, changes))
                else:
                    self.open.update((each.key, each) for each in changes)
                    self._open_bytes += sum(map(weight, changes))


class Frozen:
    """The rows for a snapshot, as they were at one moment. Pages are read when it is their turn."""

    def __init__(self, rows: list[HistoryRow], pages: list[Page | Tree], forgotten: list[Forgotten]) -> None:
        self._rows = rows
        self._pages = pages
        self._forgotten = forgotten

    def __len__(self) -> int:
        """Without the pages, of which there may be more than are made."""
        return len(self._rows)

    def __iter__(self) -> Iterator[HistoryRow]:
        yield from self._rows
        for each in self._pages:
            for page in each.all_pages() if isinstance(each, Tree) else (each,):
                yield HistoryRow(PAGE, page.index, page.at, cleaned(page, self._forgotten).read())


def is_small(entries: Slice[KVEntry]) -> bool:
    return len(entries) <= SMALL_TREE_KEYS and (
        sum(len(entry.value) for block in entries.blocks for entry in block.rows.values()) <= SMALL_TREE_BYTES
    )


def cleaned(page: Page, forgotten: Sequence[Forgotten]) -> Page:
    """The page without what was forgotten; the same if there is nothing of that in it."""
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
    """Encoded now, because open changes go on changing."""
    for begin in range(0, len(changes), ROW_CHANGES):
        yield HistoryRow(kind, 0, 0, _encode(changes[begin : begin + ROW_CHANGES]))


def _pace(last: Change | None, at: int, old: KVEntry | None, new: KVEntry | None) -> int:
    if (old is not None and old.session) or (new is not None and new.session):
        return LOCK_PACE
    return min(last.pace + 1, PACE_MAX) if last is not None and at - last.at < QUICK_MS else 1
