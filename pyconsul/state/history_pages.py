"""Pages of the key history: compressed lists of changes. They can be spilled to disk (``Page.read``)."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator, Sequence
from itertools import islice

import msgspec

from pyconsul.model.history import Change
from pyconsul.model.kv import KVEntry
from pyconsul.state.sorted_map import Slice
from pyconsul.system.invariant import invariant

VALUE_MAX = 64 * 1024
"""Larger values are not retained."""
PAGE_BYTES = 128 * 1024
"""The uncompressed size of a page."""
PAGE_CHANGES = 1000
OVERHEAD_BYTES = 96
"""Estimated size of a change without its value: key, author and numbers."""
_COMPRESSION_LEVEL = 1

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Change]).decode


def estimated_size(change: Change) -> int:
    """The change's approximate uncompressed size, in bytes."""
    was = change.was
    return OVERHEAD_BYTES if was is None else OVERHEAD_BYTES + len(was)


def pack(changes: Sequence[Change]) -> bytes:
    return zlib.compress(_encode(changes), _COMPRESSION_LEVEL)


def unpack(data: bytes, name: bytes = b"") -> list[Change]:
    """Decodes the changes. As a shortcut, returns none if ``name`` does not occur in the data."""
    plain = zlib.decompress(data)
    return _decode(plain) if name in plain else []


def change_of(old: KVEntry | None, key: bytes, index: int, at: int, by: bytes, pace: int, gone: bool) -> Change:
    if old is None:
        return Change(key, index, at, by, None, -1, 0, 0, 0, 1, index, at, pace, gone)
    value = old.value
    size = len(value)
    was = value if size <= VALUE_MAX else None
    return Change(
        key, index, at, by, was, size, old.flags, old.create_index, old.modify_index, 1, index, at, pace, gone
    )  # fmt: skip


class Page:
    """``index`` and ``at``: the largest in the page. ``cleaned``: purges up to this index have been applied.

    ``data`` is None once the page is on disk; ``load`` reads it then. Another thread may set both, ``load`` first.
    """

    __slots__ = ("__weakref__", "at", "cleaned", "data", "index", "load", "size")

    def __init__(self, data: bytes, index: int, at: int) -> None:
        self.data: bytes | None = data
        self.load: Callable[[], bytes] | None = None
        self.size = len(data)
        self.index = index
        self.at = at
        self.cleaned = 0

    def read(self) -> bytes:
        """Raises StorageError."""
        data = self.data
        if data is not None:
            return data
        invariant(self.load is not None, "a page is neither in memory nor on disk")
        assert self.load is not None
        return self.load()

    def changes(self, name: bytes = b"") -> list[Change]:
        """Oldest first; none if ``name`` does not occur in the page."""
        return unpack(self.read(), name)


class DeletedTree:
    """A large recursive delete. Its ``pages`` are built incrementally; until then, the keys stay in memory."""

    def __init__(self, entries: Slice[KVEntry], index: int, at: int, by: bytes) -> None:
        self.index = index
        self.at = at
        self.pages: list[Page] = []
        self.size = 0
        self._blocks = list(entries.blocks)
        self._packed = 0
        """The number of keys that are in ``pages`` already."""
        self._by = by

    def make_page(self) -> Page | None:
        """Builds the next page; None if all are built."""
        page, count = self._next(self._packed)
        if not count:
            return None
        self._packed += count
        self.size += page.size
        self.pages.append(page)
        return page

    def changes(self, name: bytes = b"") -> Iterator[Change]:
        return self._changes(0)

    def all_pages(self) -> Iterator[Page]:
        """The pages that are built, then the remaining ones, built on the fly."""
        begin = self._packed
        yield from list(self.pages)
        while True:
            page, count = self._next(begin)
            if not count:
                return
            begin += count
            yield page

    def _next(self, begin: int) -> tuple[Page, int]:
        changes, size = [], 0
        for change in self._changes(begin):
            changes.append(change)
            size += estimated_size(change)
            if size >= PAGE_BYTES or len(changes) == PAGE_CHANGES:
                break
        return Page(pack(changes), self.index, self.at), len(changes)

    def _changes(self, begin: int) -> Iterator[Change]:
        """All but the first ``begin``."""
        for block in self._blocks:
            if begin < len(block):
                for entry in islice(block.values(), begin, None):
                    yield change_of(entry, entry.key, self.index, self.at, self._by, 1, True)
            begin = max(0, begin - len(block))
