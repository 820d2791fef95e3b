"""Segments of the key history: compressed pages, which can be spilled to disk, and changes that await compression.

Segments are immutable, so that readers in other threads and snapshots can hold them.
"""

from __future__ import annotations

import zlib
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate, islice
from operator import attrgetter, itemgetter

import msgspec

from pyconsul.errors import DiskFullError, StorageError
from pyconsul.model.history import DAMAGED, Change, Gap
from pyconsul.model.kv import KVEntry
from pyconsul.state.sorted_map import Block, common_prefix

VALUE_MAX = 64 * 1024
"""Larger values are not retained."""
PAGE_BYTES = 128 * 1024
"""The uncompressed size of a page."""
OVERHEAD_BYTES = 96
"""Estimated size of a change without its key and value: author and numbers."""
SAMPLES = 32
"""The resolution of ``heaviest_prefix``."""
_COMPRESSION_LEVEL = 1

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Change]).decode
_key, _index, _at = attrgetter("key"), attrgetter("index"), attrgetter("at")


def estimated_size(change: Change) -> int:
    """The change's approximate uncompressed size, in bytes."""
    return OVERHEAD_BYTES + len(change.key) + len(change.was or b"")


def change_of(old: KVEntry | None, key: bytes, index: int, at: int, by: bytes, pace: int, gone: bool) -> Change:
    if old is None:
        return Change(key, index, at, by, None, -1, 0, 0, 0, 1, index, at, pace, gone)
    value = old.value
    size = len(value)
    was = value if size <= VALUE_MAX else None
    return Change(
        key, index, at, by, was, size, old.flags, old.create_index, old.modify_index, 1, index, at, pace, gone
    )  # fmt: skip


def heaviest_prefix(weighted: Iterable[tuple[bytes, int]]) -> bytes:
    """Descends the trie of these names into its heaviest branch, as long as that has a quarter of the total weight.

    Digits at the end are cut off: a range of serial numbers is no meaningful prefix.
    """
    items = sorted(weighted, key=itemgetter(0))
    sums = list(accumulate(map(itemgetter(1), items)))
    names = [items[bisect_left(sums, sums[-1] * (2 * n + 1) // (2 * SAMPLES))][0] for n in range(SAMPLES)]
    while True:
        prefix = common_prefix(names[0], names[-1])
        branches = Counter(name[: len(prefix) + 1] for name in names if name != prefix)
        branch, count = max(branches.items(), key=itemgetter(1), default=(b"", 0))
        if count < SAMPLES // 4:
            return prefix.rstrip(b"0123456789")
        names = [name for name in names if name.startswith(branch)]


def merged_gap(one: Gap, other: Gap) -> Gap:
    """The smallest gap that covers two with the same cause."""
    return Gap(common_prefix(one.prefix, other.prefix), max(one.up_to, other.up_to), max(one.at, other.at), one.cause)


class HistorySegment:
    """Some changes, with a summary by which most searches skip them.

    ``first`` and ``last``: the range of their keys. ``oldest`` and ``index``: that of their indexes. ``oldest_at`` and
    ``at``: that of their times. ``size``: compressed bytes. ``damage``: why they cannot be read; usually empty.
    """

    __slots__ = ("at", "damage", "first", "index", "last", "oldest", "oldest_at", "prefix", "size")

    def __init__(self, changes: Sequence[Change]) -> None:
        keys, indexes, times = (list(map(field, changes)) for field in (_key, _index, _at))
        self.first: bytes = min(keys)
        self.last: bytes = max(keys)
        self.prefix = common_prefix(self.first, self.last)
        self.oldest: int = min(indexes)
        self.index: int = max(indexes)
        self.oldest_at: int = min(times)
        self.at: int = max(times)
        self.size = 0
        self.damage = ""

    def may_have(self, key: bytes) -> bool:
        return self.first <= key <= self.last

    def snapshot_size(self) -> int:
        """About its bytes in a snapshot. What is not compressed yet counts in full."""
        return self.size or PAGE_BYTES

    def batches(self) -> Iterator[list[Change]]:
        """The changes, a page at a time. Those of one key are in the same batch, the oldest first."""
        raise NotImplementedError

    def gap(self) -> Gap:
        """What is lost if it is damaged."""
        return Gap(self.prefix, self.index, self.at, DAMAGED)


class Page(HistorySegment):
    """``data`` is None once the page is on disk, where ``load`` reads it. Another thread sets both, ``load`` first.

    Its summary also has two bytes of each key's hash, so that a search for one key skips most pages.
    """

    __slots__ = ("__weakref__", "_checksum", "_hashes", "data", "load")

    def __init__(self, changes: Sequence[Change], data: bytes | None = None) -> None:
        super().__init__(changes)
        data = zlib.compress(_encode(changes), _COMPRESSION_LEVEL) if data is None else data
        self.data: bytes | None = data
        self.load: Callable[[], bytes] | None = None
        self.size = len(data)
        self._checksum = zlib.crc32(data)
        self._hashes = array("H", sorted({zlib.crc32(change.key) & 0xFFFF for change in changes}))

    @staticmethod
    def parse(data: bytes, index: int, at: int) -> Page | None:
        """A page from a snapshot; None if it is empty. Version 0.2.0 copied damaged pages into snapshots."""
        try:
            changes = _decode(zlib.decompress(data))
        except (zlib.error, msgspec.MsgspecError) as error:
            page = Page([change_of(None, b"", index, at, b"", 1, False)])
            page.damage = f"a snapshot had it in an unreadable form: {error}"
            return page
        return Page(changes, data) if changes else None

    def may_have(self, key: bytes) -> bool:
        wanted = zlib.crc32(key) & 0xFFFF
        at = bisect_left(self._hashes, wanted)
        return self.first <= key <= self.last and at < len(self._hashes) and self._hashes[at] == wanted

    def read(self) -> bytes | None:
        """The compressed changes; None if there is ``damage``. Raises DiskFullError if too many files are open."""
        data = self.data
        if data is None and not self.damage:
            assert self.load is not None
            try:
                data = self.load()
            except DiskFullError:
                raise
            except StorageError as error:
                self.damage = str(error)
        if data is not None and zlib.crc32(data) != self._checksum:
            self.damage = "its checksum is wrong"
        return None if self.damage else data

    def batches(self) -> Iterator[list[Change]]:
        """Yields nothing if there is ``damage``. Raises like ``read``."""
        data = self.read()
        if data is not None:
            yield _decode(zlib.decompress(data))


class Unpacked(HistorySegment):
    """Changes in memory."""

    __slots__ = ("_changes",)

    def __init__(self, changes: list[Change]) -> None:
        super().__init__(changes)
        self._changes = changes

    def batches(self) -> Iterator[list[Change]]:
        yield self._changes

    def rest(self, count: int) -> HistorySegment | None:
        """What is left without the first batch, which has ``count`` changes."""
        return None


class DeletedTree(Unpacked):
    """A large recursive delete: the entries of these blocks, without the first ``skip``."""

    __slots__ = ("_blocks", "_by", "_skip")

    def __init__(self, blocks: Sequence[Block[KVEntry]], index: int, at: int, by: bytes, skip: int = 0) -> None:
        ends = (blocks[0].names[skip], blocks[-1].names[-1])
        super().__init__([change_of(None, key, index, at, by, 1, True) for key in ends])
        self._blocks = blocks
        self._skip = skip
        self._by = by

    def snapshot_size(self) -> int:
        """By one entry of each block."""
        counts = [len(self._blocks[0]) - self._skip, *map(len, self._blocks[1:])]
        samples = zip(counts, (next(iter(block.rows.values())) for block in self._blocks), strict=True)
        return sum(
            count * (len(entry.key) + len(entry.value) * (len(entry.value) <= VALUE_MAX)) for count, entry in samples
        )

    def batches(self) -> Iterator[list[Change]]:
        changes, size = [], 0
        for entry in islice((entry for block in self._blocks for entry in block.values()), self._skip, None):
            changes.append(change_of(entry, entry.key, self.index, self.at, self._by, 1, True))
            size += estimated_size(changes[-1])
            if size >= PAGE_BYTES:
                yield changes
                changes, size = [], 0
        if changes:
            yield changes

    def rest(self, count: int) -> HistorySegment | None:
        skip = self._skip + count
        for number, block in enumerate(self._blocks):
            if skip < len(block):
                return DeletedTree(self._blocks[number:], self.index, self.at, self._by, skip)
            skip -= len(block)
        return None
