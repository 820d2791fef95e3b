"""Reads a point-in-time view of the key history (history.py). Reads are slow, so run them in a worker thread.

Each key's changes are read from newest to oldest: the value after a change is the value before the next one.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from itertools import chain
from typing import NamedTuple

from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import format_time
from pyconsul.errors import ApplyError
from pyconsul.model.history import Change
from pyconsul.model.kv import KVEntry
from pyconsul.state.history import purged
from pyconsul.state.history_pages import DeletedTree, Page
from pyconsul.state.sorted_map import Slice
from pyconsul.state.store import Store
from pyconsul.system.invariant import invariant

KeyFilter = Callable[[bytes], bool]

TOO_OFTEN = "it changed too often at that time for its values to be kept"
TOO_LARGE = "its value was too large to be kept"
LOCKED = "a session holds it"


class KeyVersion(NamedTuple):
    """A version of a key. ``value`` is None if it was not retained; ``size`` is the value's size."""

    value: bytes | None
    size: int
    flags: int
    create_index: int
    modify_index: int


class Revision(NamedTuple):
    """A change, with the version that it wrote; None for a delete."""

    change: Change
    after: KeyVersion | None

    @property
    def before(self) -> KeyVersion | None:
        return _before(self.change)


class UndoStep(NamedTuple):
    """What an undo does to one key. ``now`` None: the key does not exist. ``then`` None: the undo deletes it."""

    key: bytes
    now: KVEntry | None
    then: KeyVersion | None


class UndoPlan(NamedTuple):
    """``left``: the keys that cannot be restored, and why."""

    to: int
    changes: list[UndoStep]
    left: list[tuple[bytes, str]]


class PageCursor(NamedTuple):
    """A pagination cursor: continue after the first ``shown`` changes of the index ``at``."""

    at: int
    shown: int


class NotRetainedError(ApplyError):
    """The request reaches back before the history, or the history has no such change."""


class HistoryReader:
    """The history of one key, or with ``recurse`` of a prefix, limited to the keys that ``may_see`` allows."""

    def __init__(self, store: Store, key: bytes, recurse: bool, may_see: KeyFilter) -> None:
        history = store.history
        self.index = store.applied_index + store.shift
        self.since, self.since_at = history.since, history.since_at
        self._key = key
        self._recurse = recurse
        self._may_see = may_see
        if recurse:
            self._now: Slice[KVEntry] | KVEntry | None = store.kv.under(key)
            found = [change for change in history.open.values() if change.key.startswith(key)]
        else:
            self._now = store.kv.get(key)
            last = history.open.get(key)
            found = [last] if last is not None else []
        self._open = [copy.copy(change) for change in found]  # open changes are mutable
        self._closed = list(history.closed)
        self._pages = list(history.pages)
        self._forgotten = list(history.forgotten)

    # Scanning

    def _matches(self, change: Change) -> bool:
        key = change.key
        if change.index <= self.since or not (key.startswith(self._key) if self._recurse else key == self._key):
            return False
        return self._may_see(key)

    def _changes(self, until: Callable[[int], bool] = lambda page: False) -> Iterator[Change]:
        """The changes, newest first. Stops when ``until``, given the largest index in the remaining pages, is true."""
        yield from filter(self._matches, self._open)
        yield from filter(self._matches, reversed(self._closed))
        largest = [0]
        for page in self._pages:
            largest.append(max(largest[-1], page.index))
        for number in range(len(self._pages), 0, -1):
            if until(largest[number]):
                return
            yield from filter(self._matches, self._in_page(self._pages[number - 1]))

    def _in_page(self, page: Page | DeletedTree) -> Iterator[Change]:
        if isinstance(page, DeletedTree):
            return (change for change in page.changes() if not any(each.has(change) for each in self._forgotten))
        return reversed(purged(page, self._forgotten).changes(self._key))

    def now(self, key: bytes) -> KVEntry | None:
        return self._now.get(key) if isinstance(self._now, Slice) else self._now

    def _all_now(self) -> Iterator[KVEntry]:
        if isinstance(self._now, Slice):
            yield from (entry for block in self._now.blocks for entry in block.values() if self._may_see(entry.key))
        elif self._now is not None and self._may_see(self._now.key):
            yield self._now

    # Lists of changes

    def changes(
        self, limit: int, before: PageCursor | None = None, separator: bytes = b""
    ) -> tuple[list[Revision], PageCursor | None]:
        """The changes, newest first, and the next cursor. Omits keys that have the separator after the prefix."""
        size = len(self._key)
        wanted = limit + (before.shown if before is not None else 0)
        found: list[Revision] = []
        after: dict[bytes, KeyVersion | None] = {}
        last = 0  # older changes cannot make the result

        def until(largest: int) -> bool:
            return largest < last

        for change in self._changes(until):
            key = change.key
            if separator and separator in key[size:]:
                continue
            shown = Revision(change, after[key] if key in after else version_of(self.now(key)))
            after[key] = shown.before
            if before is not None and change.index > before.at:
                continue
            found.append(shown)
            if len(found) > 2 * wanted + 1000:
                found.sort(key=_order)
                del found[wanted + 1 :]
                last = found[-1].change.index
        found.sort(key=_order)
        result = found[wanted - limit : wanted]
        return result, next_cursor(result, before) if len(found) > wanted else None

    def latest(self, limit: int, separator: bytes = b"", only_deleted: bool = False) -> list[Revision]:
        """The newest change of each key, the newest first."""
        size = len(self._key)
        found: dict[bytes, Revision] = {}
        for change in self._changes():
            key = change.key
            if key not in found and not (separator and separator in key[size:]):
                found[key] = Revision(change, version_of(self.now(key)))
        wanted = (each for each in found.values() if each.after is None or not only_deleted)
        return sorted(wanted, key=_order)[:limit]

    # Earlier states

    def index_at(self, at: int) -> int:
        """The index before the first change after this time, in milliseconds since 1970. Raises NotRetainedError.

        Keys that the token may not read are ignored, so that the result does not leak when they changed.
        """
        if at < self.since_at:
            raise self._too_early()
        in_pages = chain.from_iterable(self._in_page(page) for page in self._pages if page.at > at)
        later = (each for each in chain(self._open, self._closed, in_pages) if each.at > at and self._matches(each))
        return max(self.since, min((_last_before(each, at) for each in later), default=self.index))

    def _too_early(self) -> NotRetainedError:
        begun = format_time(self.since_at // 1000 * SECOND)
        return NotRetainedError(f"the history of keys begins at index {self.since} ({begun})")

    def _first_after(self, index: int) -> dict[bytes, Change]:
        """Each key's first change after this index. Raises NotRetainedError."""
        if index < self.since:
            raise self._too_early()
        return {
            change.key: change for change in self._changes(lambda largest: largest <= index) if change.index > index
        }

    def state(self, index: int) -> Iterator[tuple[bytes, KeyVersion | str]]:
        """All keys as of this index, sorted; a string says why a value is unknown. Raises NotRetainedError."""
        changed = self._first_after(index)
        found: dict[bytes, KeyVersion | str] = {}
        for entry in self._all_now():
            if entry.key not in changed:
                found[entry.key] = _version(entry)
        for key, change in changed.items():
            was = _version_at(change, index)
            if was is not None:
                found[key] = was
        return iter(sorted(found.items()))

    def last_change(self) -> int:
        """The index before the newest change, preferring changes that were not coalesced.

        Raises NotRetainedError if there is none.
        """
        alone, index, first_index = False, 0, 0

        def until(largest: int) -> bool:
            return alone and largest < index

        for change in self._changes(until):
            alone, index, first_index = max(
                (alone, index, first_index), (change.count == 1, change.index, change.first_index)
            )
        if not index:
            raise NotRetainedError("there is no change in the history that could be undone")
        return first_index - 1

    def undo(self, index: int) -> UndoPlan:
        """Plans the writes that revert all keys to this index. Raises NotRetainedError."""
        result = UndoPlan(index, [], [])
        for key, change in sorted(self._first_after(index).items()):
            now, then = self.now(key), _version_at(change, index)
            if isinstance(then, str):
                result.left.append((key, then))
            elif _content(then) == _content(now):
                continue
            elif now is not None and now.session:
                result.left.append((key, LOCKED))
            elif then is not None and then.value is None:
                result.left.append((key, TOO_LARGE))
            else:
                result.changes.append(UndoStep(key, now, then))
        return result

    def newest(self, keys: set[bytes]) -> tuple[int, bytes]:
        """The newest change of any of these keys."""
        return max(((change.index, change.key) for change in self._changes() if change.key in keys), default=(0, b""))


def next_cursor(shown: list[Revision], before: PageCursor | None) -> PageCursor:
    """The cursor after this page of results, which began at ``before``."""
    index = shown[-1].change.index
    count = sum(1 for each in shown if each.change.index == index)
    return PageCursor(index, count + before.shown if before is not None and before.at == index else count)


def _version(entry: KVEntry) -> KeyVersion:
    return KeyVersion(entry.value, len(entry.value), entry.flags, entry.create_index, entry.modify_index)


def version_of(entry: KVEntry | None) -> KeyVersion | None:
    return None if entry is None else _version(entry)


def _content(what: KeyVersion | KVEntry | None) -> tuple[bytes | None, int] | None:
    return None if what is None else (what.value, what.flags)


def _before(change: Change) -> KeyVersion | None:
    if change.size < 0:
        return None
    return KeyVersion(change.was, change.size, change.flags, change.create_index, change.modify_index)


def _version_at(change: Change, index: int) -> KeyVersion | str | None:
    """The key's version at an index; ``change`` is its first change after that index."""
    invariant(change.index > index, "the change is older than the question", change=change.index, index=index)
    return TOO_OFTEN if change.first_index <= index else _before(change)


def _last_before(change: Change, at: int) -> int:
    """The last index that can belong to this time. The change ends later, but may have begun earlier."""
    return (change.first_index if change.first_at > at else change.index) - 1


def _order(shown: Revision) -> tuple[int, bytes]:
    return -shown.change.index, shown.change.key
