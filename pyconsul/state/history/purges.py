"""Pending purges of the key history: changes that pages may still hold, but that reads and snapshots must leave out."""

from collections.abc import Iterator

from pyconsul.model.history import Change
from pyconsul.state.history.pages import HistorySegment, Page

COMPARED_MAX = 16
"""The most pending purges that are compared with a page's summary. With more, every page counts as affected."""


class Purges:
    """The pending purges of the key history: for each key or prefix, the index up to which its changes are purged.

    Checking a key takes one lookup for each distinct length among the prefixes.
    """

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
        """Returns the purges that were added after the copy ``earlier`` was made."""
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
        """Returns the changes that are not purged."""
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
        """Yields the segment as compressed pages without the purged changes, and None for each fully purged batch."""
        if isinstance(segment, Page) and not self.may_affect(segment):
            yield segment
            return
        for changes in segment.batches():
            left = self.filter(changes)
            if isinstance(segment, Page) and len(left) == len(changes):
                yield segment
            else:
                yield Page(left) if left else None
