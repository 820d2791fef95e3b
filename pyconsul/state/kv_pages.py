"""Finds one page of a list of keys, at a cost that follows the page: it jumps over folders and unreadable keys."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence

from pyconsul.model.kv import KVEntry
from pyconsul.state.sorted_map import Names, SortedMap, prefix_end

Range = tuple[bytes, bytes | None]


class KeyPage:
    """The first ``size`` names under ``prefix`` that sort after ``after``. Keys are truncated after ``separator``.

    ``ranges``: only the keys in these sorted, half-open ranges count. ``steps`` fills ``parts``, the names in batches,
    and ``more``, whether further names follow.
    """

    def __init__(self, prefix: bytes, separator: bytes, after: bytes, size: int, ranges: Sequence[Range]) -> None:
        self._prefix, self._separator, self._after, self._size, self._ranges = prefix, separator, after, size, ranges
        self.parts: list[Names] = []
        self.more = False

    def steps(self, rows: SortedMap[KVEntry]) -> Iterator[int]:
        """Searches from the start. Each step looks at one block, and yields how many names there are so far.

        ``rows`` must not change between the steps.
        """
        self.parts, self.more, room = [], False, self._size
        start = self._following(self._after) if self._after.startswith(self._prefix) else max(self._after, self._prefix)
        limit = prefix_end(self._prefix)
        for first, end in self._ranges:
            stop = min(filter(None, (end, limit)), default=None)
            while start is not None and (stop is None or max(start, first) < stop):
                keys, begin = rows.seek(max(start, first))
                following = len(keys) if stop is None else bisect_left(keys, stop, begin)
                if begin == following:
                    yield self._size - room
                    break
                names = self._names(keys, begin, following, room + 1)
                if room:
                    self.parts.append(names[:room])
                self.more, room = len(names) > room, max(0, room - len(names))
                start = None if self.more else self._following(names[-1])
                yield self._size - room

    def take(self) -> Iterator[bytes]:
        """Consumes the names. Each batch is released once it is passed: freeing a million at once would take long."""
        self.parts.reverse()
        while self.parts:
            yield from self.parts.pop()

    def _names(self, keys: Names, at: int, end: int, count: int) -> Names:
        """Up to ``count`` names for ``keys[at:end]``."""
        if not self._separator:
            return keys[at : min(end, at + count)]
        names: list[bytes] = []
        while at < end and len(names) < count:
            folder = self._folder(keys[at])
            names.append(folder or keys[at])
            at += 1
            if folder:
                behind = prefix_end(folder)
                at = end if behind is None else bisect_left(keys, behind, at, end)
        return tuple(names)

    def _folder(self, key: bytes) -> bytes:
        """The key up to and with its first separator after the prefix; empty if it has none."""
        found = key.find(self._separator, len(self._prefix)) if self._separator else -1
        return key[: found + len(self._separator)] if found >= 0 else b""

    def _following(self, key: bytes) -> bytes | None:
        """The smallest key whose name sorts after this key; None if there can be none."""
        folder = self._folder(key)
        return prefix_end(folder) if folder else key + b"\0"


def has_key_outside(rows: SortedMap[KVEntry], prefix: bytes, ranges: Sequence[Range]) -> bool:
    """Whether a key under the prefix is in none of the sorted ranges."""
    start: bytes | None = prefix
    for first, end in ranges:
        key = None if start is None else rows.first_from(start)
        if key is None or key < first:
            return key is not None and key.startswith(prefix)
        start = end
    key = None if start is None else rows.first_from(start)
    return key is not None and key.startswith(prefix)
