"""Finds one page of a KV listing, at a cost that depends on the page's size rather than on the number of keys.

The search jumps over the contents of folders, and over keys that the ACL token may not read.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence

from pyconsul.model.kv import KVEntry
from pyconsul.state.sorted_map import Names, SortedMap, prefix_end

Range = tuple[bytes, bytes | None]


class KeyPage:
    """The search for one page of a KV listing: the first ``size`` names under ``prefix`` that sort after ``after``.

    Keys are truncated after ``separator``, and only keys in the sorted, half-open ``ranges`` are listed. Running
    ``steps`` fills ``parts`` with batches of names, and sets ``more`` if another page follows.
    """

    def __init__(self, prefix: bytes, separator: bytes, after: bytes, size: int, ranges: Sequence[Range]) -> None:
        self._prefix, self._separator, self._after, self._size, self._ranges = prefix, separator, after, size, ranges
        self.parts: list[Names] = []
        self.more = False

    def steps(self, rows: SortedMap[KVEntry]) -> Iterator[int]:
        """Runs the search from the beginning, one block of keys per step, and yields the number of names so far.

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
        """Yields the page's names once, releasing each batch after use: freeing a million at once would take long."""
        self.parts.reverse()
        while self.parts:
            yield from self.parts.pop()

    def _names(self, keys: Names, at: int, end: int, count: int) -> Names:
        """Returns up to ``count`` names from ``keys[at:end]``, with the keys of each folder collapsed into one name."""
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
        """Returns the key cut after the first separator that follows the prefix, or b"" if there is no separator."""
        found = key.find(self._separator, len(self._prefix)) if self._separator else -1
        return key[: found + len(self._separator)] if found >= 0 else b""

    def _following(self, key: bytes) -> bytes | None:
        """Returns the smallest possible key after this key and the rest of its folder, or None if there can be none."""
        folder = self._folder(key)
        return prefix_end(folder) if folder else key + b"\0"


def has_key_outside(rows: SortedMap[KVEntry], prefix: bytes, ranges: Sequence[Range]) -> bool:
    """Returns whether a key under the prefix is in none of the sorted ranges."""
    start: bytes | None = prefix
    for first, end in ranges:
        key = None if start is None else rows.first_from(start)
        if key is None or key < first:
            return key is not None and key.startswith(prefix)
        start = end
    key = None if start is None else rows.first_from(start)
    return key is not None and key.startswith(prefix)
