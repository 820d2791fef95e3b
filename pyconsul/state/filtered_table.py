"""A filtered view of a table, for ACL filtering."""

from collections.abc import Callable, Hashable, Iterable, Iterator

from pyconsul.state.table import Rows, Table


class FilteredTable[K: Hashable, V](Table[K, V]):
    """A read-only, filtered view of a table. ``filter_row`` returns a row, possibly redacted, or None to hide it.

    ``keys_with``, ``count``, ``values_in`` and ``size`` are not filtered, and so reveal hidden rows.
    """

    def __init__(self, table: Table[K, V], filter_row: Callable[[V], V | None]) -> None:
        self.__dict__.update(table.__dict__)
        self._table = table
        self._filter_row = filter_row

    def __len__(self) -> int:
        return len(self.values())

    def __contains__(self, key: object) -> bool:
        return self.get(key) is not None  # type: ignore[arg-type]

    def get(self, key: K) -> V | None:
        row = self._table.get(key)
        return None if row is None else self._filter_row(row)

    def values(self) -> list[V]:
        return self._filtered(self._table.values())

    def unsorted_values(self) -> list[V]:
        return self._filtered(self._table.unsorted_values())

    def freeze(self) -> Rows:
        return self.values()

    def range(self, low: K, high: K) -> Iterator[V]:
        return iter(self._filtered(self._table.range(low, high)))

    def find(self, index: str, value: Hashable) -> list[V]:
        return self._filtered(self._table.find(index, value))

    def has(self, index: str, value: Hashable) -> bool:
        return bool(self.find(index, value))

    def _filtered(self, rows: Iterable[V]) -> list[V]:
        return [visible for row in rows if (visible := self._filter_row(row)) is not None]
