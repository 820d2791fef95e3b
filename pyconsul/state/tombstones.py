"""Stores KV tombstones, which keep the index of a prefix listing from decreasing when keys are deleted.

A tombstone is the deleted key or prefix, and the index of the delete. A later delete of the same name replaces it. A
command in the log removes it some time later. Rules: docs/reference/http/keys.md, "Index of key reads".
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence

from pyconsul.state.journal import Journal
from pyconsul.state.sorted_map import SortedMap

SEARCHED_BYTES_MAX = 1024
"""The longest name for which ``largest_over`` looks up each prefix. For a longer one, it uses the newest tombstone."""


class TombstoneView:
    """A consistent view of all tombstones: (name, index), newest first."""

    __slots__ = ("_by_age", "_size")

    def __init__(self, by_age: list[tuple[int, bytes]], size: int) -> None:
        self._by_age = by_age
        self._size = size

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[tuple[bytes, int]]:
        seen: set[bytes] = set()
        for index, name in reversed(self._by_age):
            if name not in seen:
                seen.add(name)
                yield name, index


class Tombstones:
    """The table of deleted keys and prefixes, each with the Raft index of its deletion.

    ``_by_age`` lists (index, name), oldest first. For each name, ``_replaced`` counts the items in that list that a
    later delete has superseded. Snapshots omit superseded items, so they must have no effect, even if a restored
    snapshot has put the indexes out of order. ``name_bytes`` is the total length of all names.
    """

    row_type = tuple[bytes, int]

    def __init__(self, journal: Journal) -> None:
        self.name_bytes = 0
        self._journal = journal
        self._index_of: SortedMap[int] = SortedMap(int)
        self._by_age: deque[tuple[int, bytes]] = deque()
        self._replaced: dict[bytes, int] = {}

    def __len__(self) -> int:
        return len(self._index_of)

    @property
    def newest(self) -> int:
        """The largest index of any tombstone; 0 if there are none."""
        return self._by_age[-1][0] if self._by_age else 0

    @property
    def oldest(self) -> int:
        """The smallest index of any tombstone; 0 if there are none."""
        return self._by_age[0][0] if self._by_age else 0

    def add(self, name: bytes, index: int) -> None:
        """Adds a tombstone. Tombstones are reaped in the order in which they were added, whatever their indexes."""
        old = self._index_of.get(name)
        if self._journal.record:
            self._journal.add(self._undo, name, old)
        if old is not None:
            self._replaced[name] = self._replaced.get(name, 0) + 1
        else:
            self.name_bytes += len(name)
        self._index_of.put(name, index)
        self._by_age.append((index, name))

    def largest_under(self, prefix: bytes, above: int = 0) -> int:
        """Returns the largest index of the tombstones under a prefix, or ``above`` if that is larger."""
        if self.newest <= above:
            return above
        return max(above, self._index_of.newest_under(prefix))

    def largest_over(self, name: bytes, above: int) -> int:
        """Returns the largest index of the tombstones that are a prefix of the name, or ``above`` if that is larger."""
        if self.newest <= above or len(name) > SEARCHED_BYTES_MAX:
            return max(above, self.newest)
        return max([above, *(self._index_of.get(name[:length]) or 0 for length in range(1, len(name)))])

    def index_at(self, count: int) -> int:
        """Returns the index of the ``count``-th oldest tombstone; 0 if there are fewer."""
        return self._by_age[count - 1][0] if len(self._by_age) >= count else 0

    def reap(self, index: int) -> int:
        """Removes all tombstones up to ``index``. Returns how many."""
        dropped = 0
        while self._by_age:
            at, name = self._by_age[0]
            if name in self._replaced:
                self._forget_replaced(name)
            elif at <= index:
                self._index_of.remove(name, oldest=True)
                self.name_bytes -= len(name)
                dropped += 1
            else:
                break
            self._by_age.popleft()
        return dropped

    def _forget_replaced(self, name: bytes) -> None:
        if left := self._replaced.pop(name) - 1:
            self._replaced[name] = left

    def freeze(self) -> TombstoneView:
        return TombstoneView(list(self._by_age), len(self._index_of))

    def by_name(self) -> Iterator[tuple[bytes, int]]:
        """Returns all tombstones as they are now, sorted by name. Unlike ``freeze``, it copies nothing."""
        blocks = self._index_of.under(b"").blocks
        return (row for block in blocks for row in zip(block.names, block.values(), strict=True))

    def load(self, rows: Sequence[tuple[bytes, int]]) -> None:
        self._index_of = SortedMap(int, rows)
        self._by_age = deque((index, name) for name, index in reversed(rows))
        self._replaced = {}
        self.name_bytes = sum(len(name) for name, _ in rows)

    def extend(self, rows: Iterable[tuple[bytes, int]]) -> None:
        for name, index in rows:
            self.add(name, index)

    def _undo(self, name: bytes, old: int | None) -> None:
        self._by_age.pop()
        if old is None:
            self._index_of.remove(name)
            self.name_bytes -= len(name)
        else:
            self._index_of.put_back(name, old)
            self._forget_replaced(name)
