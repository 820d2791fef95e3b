"""Pending purges of the key history: changes that pages may still hold, but that reads and snapshots must leave out."""

from __future__ import annotations

from collections.abc import Iterator

from pyconsul.model.history import Change
from pyconsul.state.history.pages import HistorySegment, Page

COMPARED_MAX = 16
"""Up to this many purges are compared with the summary of a page. With more, it is read."""


class Purges:
    """By key or prefix, the index up to which changes are purged. A lookup takes a step per length of prefix."""

    __slots__ = ("_keys", "_lengths", "_prefixes")

    def __init__(self, keys: dict[bytes, int] | None = None, prefixes: dict[bytes, int] | None = None) -> None:
        self._keys = keys or {}
        self._prefixes = prefixes or {}
        self._lengths = set(map(len, self._prefixes))

    def __len__(self) -> int:
        return len(self._keys) + len(self._prefixes)

    def add(self, key: bytes, recurse: bool, up_to: int) -> None:
        table = self._prefixes if recurse else self._keys
        table[key] = max(up_to, table.get(key, 0))
        if recurse:
            self._lengths.add(len(key))

    def copy(self) -> Purges:
        return Purges(self._keys.copy(), self._prefixes.copy())

    def since(self, earlier: Purges) -> Purges:
        """Those that were added after ``earlier`` was copied."""
        keys, prefixes = (
            {name: up_to for name, up_to in mine.items() if theirs.get(name) != up_to}
            for mine, theirs in ((self._keys, earlier._keys), (self._prefixes, earlier._prefixes))
        )
        return Purges(keys, prefixes)

    def may_affect(self, segment: HistorySegment) -> bool:
        if len(self) > COMPARED_MAX:
            return True
        return any(up_to >= segment.oldest and segment.may_have(key) for key, up_to in self._keys.items()) or any(
            up_to >= segment.oldest and segment.first[: len(prefix)] <= prefix <= segment.last
            for prefix, up_to in self._prefixes.items()
        )

    def filter(self, changes: list[Change]) -> list[Change]:
        """The changes that are not purged."""
        keys, prefixes = self._keys, self._prefixes
        if keys:
            changes = [each for each in changes if each.index > keys.get(each.key, 0)]
        purged: set[int] = set()
        candidates = changes
        for length in sorted(self._lengths):
            candidates = [each for each in candidates if len(each.key) >= length]
            if not candidates:
                break
            purged.update(id(each) for each in candidates if each.index <= prefixes.get(each.key[:length], 0))
        return [each for each in changes if id(each) not in purged] if purged else changes

    def pages(self, segment: HistorySegment) -> Iterator[Page | None]:
        """The segment as pages without purged changes. For each batch that is read and leaves nothing: None."""
        if isinstance(segment, Page) and not self.may_affect(segment):
            yield segment
            return
        for changes in segment.batches():
            left = self.filter(changes)
            if isinstance(segment, Page) and len(left) == len(changes):
                yield segment
            else:
                yield Page(left) if left else None
