"""A sorted table of immutable rows with secondary indexes. Used for most records, but not for keys (kv.py)."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any, Protocol
from weakref import ref

from msgspec.msgpack import encode
from sortedcontainers import SortedDict

from pyconsul.state.journal import Journal
from pyconsul.system.invariant import invariant


class Rows(Protocol):
    """Rows that can be counted and iterated."""

    def __len__(self) -> int: ...

    def __iter__(self) -> Iterator[Any]: ...


class Part(Protocol):
    """A part of the state that snapshots save and restore: rows of one type."""

    @property
    def row_type(self) -> Any: ...

    def freeze(self) -> Rows:
        """Returns all current rows, in a fixed order, unaffected by later writes."""

    def load(self, rows: Sequence[Any]) -> None:
        """Replaces all rows by these, which are in the order of ``freeze``."""

    def extend(self, rows: Sequence[Any]) -> None:
        """Adds rows to a store that is being built, outside of transactions. Tombstones must be added oldest first."""


class FrozenTable[K: Hashable, V]:
    """A point-in-time view of a table's rows, sorted by key.

    Only the keys are copied, because looking up all rows takes ten times as long. The table saves each row in
    ``replaced`` before it first changes the row, so any thread may iterate over the view.
    """

    def __init__(self, rows: dict[K, V]) -> None:
        self._rows = rows
        self._keys = list(rows)
        self.replaced: dict[K, V] = {}

    def __len__(self) -> int:
        return len(self._keys)

    def __iter__(self) -> Iterator[Any]:
        # The generator keeps this view alive, so that the table, which refers to it weakly, keeps filling `replaced`.
        for key in self._keys:
            yield self.replaced.get(key, self._rows.get(key))


class Table[K: Hashable, V]:
    """A table of rows sorted by primary key, with secondary indexes. ``size`` is the rows' size in a snapshot.

    ``indexes``: functions that return the values under which a row can be found. An index holds sets of primary keys,
    which are sorted when read, so the result does not depend on hashing.
    """

    def __init__(
        self,
        journal: Journal,
        row_type: type[V],
        key_of: Callable[[V], K],
        **indexes: Callable[[V], Iterable[Hashable]],
    ) -> None:
        self.row_type = row_type
        self.size = 0
        self._journal = journal
        self._key_of = key_of
        self._index_functions = indexes
        self._rows: SortedDict[K, V] = SortedDict()
        self._indexes: dict[str, dict[Hashable, set[K]]] = {name: {} for name in indexes}
        self._frozen: set[ref[FrozenTable[K, V]]] = set()

    def __len__(self) -> int:
        return len(self._rows)

    def __contains__(self, key: object) -> bool:
        return key in self._rows

    def get(self, key: K) -> V | None:
        row: V | None = self._rows.get(key)
        return row

    def values(self) -> list[V]:
        """Returns all rows, sorted by key."""
        return list(map(self._rows.__getitem__, self._rows))  # faster than SortedDict.values

    def unsorted_values(self) -> list[V]:
        """Returns all rows, in an order that differs between servers. Ten times as fast as ``values``."""
        return list(dict.values(self._rows))

    def range(self, low: K, high: K) -> Iterator[V]:
        """Iterates in order over the rows with ``low <= key < high``. Do not change the table meanwhile."""
        return map(self._rows.__getitem__, self._rows.irange(low, high, inclusive=(True, False)))

    def find(self, index: str, value: Hashable) -> list[V]:
        """Returns the rows with this value in a secondary index, sorted by primary key."""
        keys = self._indexes[index].get(value)
        if not keys:
            return []
        rows, found = self._rows, len(keys)
        if found == 1:
            [key] = keys
            return [rows[key]]
        if found * found.bit_length() > len(rows):  # a full scan is faster than sorting this many keys
            return list(map(rows.__getitem__, filter(keys.__contains__, rows)))
        return [rows[key] for key in sorted(keys)]  # type: ignore[type-var]

    def find_between(self, index: str, value: Hashable, low: K, high: K) -> list[V]:
        """Returns the rows of ``find`` with ``low <= key < high``, in time proportional to all rows in that range."""
        keys = self._indexes[index].get(value, ())
        found = (self.get(key) for key in self._rows.irange(low, high, inclusive=(True, False)) if key in keys)
        return [row for row in found if row is not None]

    def first(self, index: str, value: Hashable, matches: Callable[[V], bool]) -> V | None:
        """Returns the first row with this value in a secondary index for which ``matches`` is true, or None.

        If the row with the smallest primary key matches, no sorting is needed.
        """
        keys = self._indexes[index].get(value)
        row = self.get(min(keys)) if keys else None  # type: ignore[type-var]
        return row if row is not None and matches(row) else next(filter(matches, self.find(index, value)), None)

    def keys_with(self, index: str, value: Hashable) -> list[K]:
        """Returns the primary keys of the rows with this value in a secondary index, in no particular order."""
        return list(self._indexes[index].get(value, ()))

    def count(self, index: str, value: Hashable) -> int:
        """Returns the number of rows with this value in a secondary index."""
        return len(self._indexes[index].get(value, ()))

    def has(self, index: str, value: Hashable) -> bool:
        """Returns whether any row has this value in a secondary index."""
        return value in self._indexes[index]

    def values_in(self, index: str) -> list[Any]:
        """Returns all values of a secondary index, in no order."""
        return list(self._indexes[index])

    def key_of(self, row: V) -> K:
        return self._key_of(row)

    def put(self, row: V) -> V | None:
        """Inserts or replaces a row. Returns the old one."""
        key = self._key_of(row)
        old: V | None = self._rows.get(key)
        if self._journal.record:
            self._journal.add(self._undo, key, old)
        self._set(key, old, row)
        return old

    def delete(self, key: K) -> V | None:
        """Removes a row, if it exists, and returns it."""
        old: V | None = self._rows.get(key)
        if old is not None:
            if self._journal.record:
                self._journal.add(self._undo, key, old)
            self._set(key, old, None)
        return old

    def freeze(self) -> Rows:
        frozen = FrozenTable(self._rows)
        self._frozen.add(ref(frozen, self._frozen.discard))
        return frozen

    def load(self, rows: Iterable[V]) -> None:
        invariant(not self._journal.record, "a table is loaded inside a transaction")
        self._rows, self._frozen = SortedDict(), set()  # Existing FrozenTable views keep the old dict of rows.
        self.size = 0
        for index in self._indexes.values():
            index.clear()
        self.extend(rows)

    def extend(self, rows: Iterable[V]) -> None:
        for row in rows:
            key = self._key_of(row)
            self._set(key, self._rows.get(key), row)

    def _undo(self, key: K, old: V | None) -> None:
        self._set(key, self._rows.get(key), old)

    def _set(self, key: K, old: V | None, new: V | None) -> None:
        if self._frozen and old is not None:
            for reference in self._frozen.copy():
                if (frozen := reference()) is not None:
                    frozen.replaced.setdefault(key, old)
        for name, function in self._index_functions.items():
            index = self._indexes[name]
            if old is not None:
                for value in function(old):
                    keys = index.get(value)
                    if keys is not None:  # The set may be gone already if the row has the same value twice.
                        keys.discard(key)
                        if not keys:
                            del index[value]
            if new is not None:
                for value in function(new):
                    index.setdefault(value, set()).add(key)
        if old is not None:
            self.size -= len(encode(old))
        if new is None:
            del self._rows[key]
        else:
            self.size += len(encode(new))
            self._rows[key] = new


class IndexTable:
    """The index table: named Raft indexes, such as "nodes" for the last change of any node. Journaled like rows."""

    row_type = tuple[str, int]

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._index_table: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._index_table)

    def __contains__(self, name: str) -> bool:
        return name in self._index_table

    def get(self, name: str) -> int:
        """Returns the Raft index that is stored under this name, or 0 if there is none."""
        return self._index_table.get(name, 0)

    def set(self, name: str, index: int) -> None:
        if self._journal.record:
            self._journal.add(self._undo, name, self._index_table.get(name))
        self._index_table[name] = index

    def drop(self, name: str) -> None:
        old = self._index_table.pop(name, None)
        if old is not None and self._journal.record:
            self._journal.add(self._undo, name, old)

    def freeze(self) -> list[tuple[str, int]]:
        return sorted(self._index_table.items())

    def load(self, rows: Iterable[tuple[str, int]]) -> None:
        self._index_table = dict(rows)

    def extend(self, rows: Iterable[tuple[str, int]]) -> None:
        self._index_table.update(rows)

    def _undo(self, name: str, old: int | None) -> None:
        if old is None:
            self._index_table.pop(name, None)
        else:
            self._index_table[name] = old
