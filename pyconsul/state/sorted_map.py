"""A sorted map from names to immutable values, for millions of names, with cheap operations on whole prefixes.

The names are divided into blocks of up to 1,024. Taking a consistent slice, removing one and putting it back treat
inner blocks as a whole. A block that is part of a slice is copy-on-write.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from operator import attrgetter

Names = tuple[bytes, ...]

BLOCK_MAX = 1024
GROUP_BLOCKS = 32
_newest_of = attrgetter("newest")


def prefix_end(prefix: bytes) -> bytes | None:
    """Returns the smallest byte string above all that start with ``prefix``, or None if there is no such bound."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes((stripped[-1] + 1,)) if stripped else None


def common_prefix(one: bytes, other: bytes) -> bytes:
    length = min(len(one), len(other))
    differing = int.from_bytes(one[:length]) ^ int.from_bytes(other[:length])
    return one[: length - (differing.bit_length() + 7) // 8]


class Block[V]:
    """A run of adjacent names in a ``SortedMap``, with their values. ``newest`` is the largest Raft index among them.

    ``shared`` means that a slice holds this block, so it must be copied before a change. Python's garbage collector
    skips the block's dict and tuple, because they hold no containers; traversing lists of a million names would take
    long.
    """

    __slots__ = ("_names", "newest", "rows", "shared")

    def __init__(self, rows: dict[bytes, V], newest: int, names: Names | None = None) -> None:
        self.rows = rows
        self.newest = newest
        self.shared = False
        self._names = names

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def names(self) -> Names:
        """The block's names in sorted order, computed on first use."""
        if self._names is None:
            self._names = tuple(sorted(self.rows))
        return self._names

    def values(self) -> Iterator[V]:
        """Iterates over the block's values, sorted by name."""
        return map(self.rows.__getitem__, self.names)

    def names_changed(self) -> None:
        self._names = None


class Slice[V]:
    """A point-in-time view of part of a ``SortedMap``, as non-empty blocks.

    For a removed slice, ``bounds`` has the lower bounds that the blocks had in the map, so that they can be put back.
    """

    __slots__ = ("_size", "blocks", "bounds")

    def __init__(self, blocks: list[Block[V]], bounds: list[bytes] | None = None) -> None:
        self.blocks = blocks
        self.bounds = bounds or []
        self._size = sum(map(len, blocks))

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[V]:
        """Iterates over the values and empties the slice, releasing each block after use to free memory gradually."""
        return chain.from_iterable(map(Block.values, self._take_blocks()))

    def _take_blocks(self) -> Iterator[Block[V]]:
        blocks = self.blocks[::-1]
        self.blocks = []
        while blocks:
            yield blocks.pop()

    def within(self, ranges: Iterable[tuple[bytes, bytes | None]]) -> Slice[V]:
        """Returns the part of this slice whose names are in the sorted, half-open ``ranges``.

        Use the result only for reading values: a block's ``newest`` may stem from a name outside the ranges.
        """
        found = []
        for first, end in ranges:
            begin = bisect_left(self.blocks, first, key=_last_name)
            following = len(self.blocks) if end is None else bisect_left(self.blocks, end, begin, key=_last_name) + 1
            for _, block, low, high in _spans(self.blocks, range(begin, min(following, len(self.blocks))), first, end):
                if high - low < len(block):
                    names = block.names[low:high]
                    block = Block({name: block.rows[name] for name in names}, block.newest, names)
                found.append(block)
        return Slice(found)

    def lists(self) -> Iterator[Names]:
        """Returns all names, in batches of up to ``BLOCK_MAX``. Each batch is sorted lazily."""
        return (block.names for block in self.blocks)

    def names(self) -> Iterator[bytes]:
        return chain.from_iterable(block.names for block in self.blocks)

    def values(self) -> list[V]:
        return list(chain.from_iterable(block.values() for block in self.blocks))

    def get(self, name: bytes) -> V | None:
        at = bisect_left(self.blocks, name, key=_last_name)
        return self.blocks[at].rows.get(name) if at < len(self.blocks) else None

    def has_prefix(self, prefix: bytes) -> bool:
        """Returns whether any name starts with ``prefix``."""
        name = self._first_from(prefix)
        return name is not None and name.startswith(prefix)

    def __contains__(self, name: bytes) -> bool:
        return self._first_from(name) == name

    def _first_from(self, name: bytes) -> bytes | None:
        at = bisect_left(self.blocks, name, key=_last_name)
        if at == len(self.blocks):
            return None
        names = self.blocks[at].names
        return names[bisect_left(names, name)]


def _last_name[V](block: Block[V]) -> bytes:
    return block.names[-1]


def _spans[V](
    blocks: list[Block[V]], numbers: range, first: bytes, end: bytes | None
) -> Iterator[tuple[int, Block[V], int, int]]:
    """Locates the names from ``first`` up to ``end`` in adjacent blocks.

    Yields the block's number, the block, and the begin and end within it; never an empty span.
    """
    for number in numbers:
        block = blocks[number]
        low = bisect_left(block.names, first) if number == numbers[0] else 0
        high = bisect_left(block.names, end) if end is not None and number == numbers[-1] else len(block)
        if low < high:
            yield number, block, low, high


class SortedMap[V]:
    """A sorted map from byte strings to immutable values that can quickly find the largest Raft index under a prefix.

    ``index_of`` returns the Raft index of a value. ``put`` must be called with increasing indexes.

    Block i has the names from ``_bounds[i]`` up to ``_bounds[i + 1]``. There is always at least one block, and no block
    is empty unless it is the only one. ``_newest_of_group`` caches the largest index in each group of ``GROUP_BLOCKS``
    blocks, by the group's number. Changing a block invalidates its group; adding or removing a block invalidates all
    groups.
    """

    __slots__ = ("_blocks", "_bounds", "_index_of", "_newest_of_group", "_size")

    def __init__(self, index_of: Callable[[V], int], rows: Iterable[tuple[bytes, V]] = ()) -> None:
        """Builds the map from ``rows``, which need not be sorted. If a name is repeated, its last value wins."""
        self._index_of = index_of
        self._newest_of_group: dict[int, int] = {}
        found = dict(rows)
        names = sorted(found)
        half = BLOCK_MAX // 2
        self._size = len(names)
        self._blocks = [self._block(found, tuple(names[at : at + half])) for at in range(0, len(names), half)]
        self._bounds = [block.names[0] for block in self._blocks]
        self._ensure_first_block()

    def _block(self, rows: dict[bytes, V], names: Names) -> Block[V]:
        """Builds a block from the rows with these sorted names."""
        found = {name: rows[name] for name in names}
        return Block(found, self._newest(found), names)

    def _newest(self, rows: dict[bytes, V]) -> int:
        return max(map(self._index_of, rows.values()), default=0)

    def _ensure_first_block(self) -> None:
        if not self._blocks:
            self._blocks.append(Block({}, 0))
            self._bounds.append(b"")
        self._bounds[0] = b""

    def __len__(self) -> int:
        return self._size

    def get(self, name: bytes) -> V | None:
        return self._blocks[bisect_right(self._bounds, name) - 1].rows.get(name)

    def seek(self, name: bytes) -> tuple[Names, int]:
        """Finds the first name at or after ``name``, and returns its block's sorted names and its position in them.

        If there is no such name, the position is the end of the last block.
        """
        number = bisect_right(self._bounds, name) - 1
        names = self._blocks[number].names
        at = bisect_left(names, name)
        if at == len(names) and number + 1 < len(self._blocks):
            return self._blocks[number + 1].names, 0
        return names, at

    def first_from(self, name: bytes) -> bytes | None:
        """Returns the first name that does not sort before ``name``."""
        names, at = self.seek(name)
        return names[at] if at < len(names) else None

    def copy(self) -> SortedMap[V]:
        """Returns a map with the same contents. The two share their blocks until one of them changes."""
        other = SortedMap(self._index_of)
        other._blocks, other._bounds, other._size = self._blocks.copy(), self._bounds.copy(), self._size
        for block in self._blocks:
            block.shared = True
        return other

    # Operations that add, replace or remove values by name

    def put(self, name: bytes, value: V) -> None:
        """Adds or replaces a value, whose Raft index must be at least that of every other value."""
        self._set(name, value).newest = self._index_of(value)

    def replace(self, name: bytes, value: V) -> None:
        """Replaces the value of an existing name. No other value may have a larger Raft index."""
        number = bisect_right(self._bounds, name) - 1
        block = self._blocks[number]
        if block.shared or self._newest_of_group:
            block = self._writable(number)
        block.rows[name] = value
        block.newest = self._index_of(value)

    def put_back(self, name: bytes, value: V) -> None:
        """Restores an earlier value, as in a rollback. Unlike with ``put``, its Raft index need not be the largest."""
        block = self._set(name, value)
        block.newest = self._newest(block.rows)

    def add(self, name: bytes, value: V) -> None:
        """Adds a value under a new name. Unlike with ``put``, its Raft index need not be the largest."""
        block = self._set(name, value)
        block.newest = max(block.newest, self._index_of(value))

    def _set(self, name: bytes, value: V) -> Block[V]:
        """Stores a value, splitting its block if that overflows, and returns the block that holds the value."""
        number = bisect_right(self._bounds, name) - 1
        block = self._writable(number)
        rows = block.rows
        size = len(rows)
        rows[name] = value
        if len(rows) == size:
            return block
        block.names_changed()
        self._size += 1
        if size < BLOCK_MAX:
            return block
        following = self._split_off(block, len(rows) // 2, len(rows))
        self._newest_of_group.clear()
        self._blocks.insert(number + 1, following)
        self._bounds.insert(number + 1, following.names[0])
        return following if name in following.rows else block

    def remove(self, name: bytes, oldest: bool = False) -> None:
        """Removes an existing name. Pass ``oldest`` if no value has a smaller Raft index, which can save a scan."""
        number = bisect_right(self._bounds, name) - 1
        block = self._writable(number)
        index = self._index_of(block.rows.pop(name))
        block.names_changed()
        self._size -= 1
        if not block.rows:
            self._drop(number, number + 1)
        # If the removed value was both the newest and the oldest, the block's other values have the same index.
        elif index == block.newest and not oldest:
            block.newest = self._newest(block.rows)

    def _writable(self, number: int) -> Block[V]:
        """Returns a block that may be modified, copying it first if it is shared."""
        if self._newest_of_group:
            self._newest_of_group.pop(number // GROUP_BLOCKS, None)
        block = self._blocks[number]
        if block.shared:
            block = self._blocks[number] = Block(block.rows.copy(), block.newest, block.names)
        return block

    def _split_off(self, block: Block[V], begin: int, end: int) -> Block[V]:
        """Moves the names at positions ``begin`` to ``end`` out of a block, and returns them as a new block."""
        part = self._block(block.rows, block.names[begin:end])
        for name in part.names:
            del block.rows[name]
        block.rows = block.rows.copy()  # A dict does not shrink when keys are deleted, but its copy is compact.
        block.names_changed()
        block.newest = self._newest(block.rows)
        return part

    def _drop(self, begin: int, end: int) -> None:
        del self._blocks[begin:end], self._bounds[begin:end]
        self._newest_of_group.clear()
        self._ensure_first_block()

    # Operations on all names with a prefix

    def under(self, prefix: bytes) -> Slice[V]:
        """Returns a slice of all names that start with ``prefix``."""
        found = []
        for _, block, begin, end in self._parts(prefix):
            if end - begin == len(block):
                block.shared = True
                found.append(block)
            else:
                found.append(self._block(block.rows, block.names[begin:end]))
        return Slice(found)

    def newest_under(self, prefix: bytes) -> int:
        """Returns the largest Raft index of a value under ``prefix``, or 0 if there is none, without copying."""
        numbers, limit = self._numbers(prefix), prefix_end(prefix)
        newest = self._newest_in(numbers[0] + 1, numbers[-1])
        for number in {numbers[0], numbers[-1]}:
            if self._blocks[number].newest > newest:
                for _, block, begin, end in _spans(self._blocks, range(number, number + 1), prefix, limit):
                    values = map(block.rows.__getitem__, block.names[begin:end])
                    found = block.newest if end - begin == len(block) else max(map(self._index_of, values))
                    newest = max(newest, found)
        return newest

    def _newest_in(self, begin: int, end: int) -> int:
        """Returns the largest index in these blocks; 0 if there are none."""
        blocks, cache, size = self._blocks, self._newest_of_group, GROUP_BLOCKS
        groups = range(-(-begin // size), end // size)
        for group in set(groups).difference(cache):
            cache[group] = max(map(_newest_of, blocks[group * size : (group + 1) * size]))
        others = blocks[begin : groups.start * size] + blocks[groups.stop * size : end] if groups else blocks[begin:end]
        return max(chain(map(cache.__getitem__, groups), map(_newest_of, others)), default=0)

    def remove_under(self, prefix: bytes) -> Slice[V]:
        """Removes all names that start with ``prefix``, and returns them."""
        removed, bounds = [], []
        whole = []
        for number, block, begin, end in list(self._parts(prefix)):
            bounds.append(self._bounds[number])
            if end - begin == len(block):
                whole.append(number)
                removed.append(block)
            else:
                removed.append(self._split_off(self._writable(number), begin, end))
        if whole:  # The blocks that are removed entirely are always adjacent.
            self._drop(whole[0], whole[-1] + 1)
        found = Slice(removed, bounds)
        self._size -= len(found)
        return found

    def restore(self, removed: Slice[V]) -> None:
        """Undoes ``remove_under``. The map must have the same names as it had directly after that call."""
        if not removed.blocks:
            return
        self._newest_of_group.clear()
        first, *others = removed.blocks
        gap = bisect_right(self._bounds, first.names[0])
        if gap < len(self._bounds) and self._bounds[gap] <= removed.blocks[-1].names[-1]:
            # A block was split within the removed range, at a name that has since been removed. Move that boundary past
            # the range.
            self._bounds[gap] = self._blocks[gap].names[0]
        head = self._blocks[0]
        if others and head.rows and head.names[0] > first.names[0]:
            # All names before the map's first block were removed. The first restored block must not be merged into that
            # block, because the other restored blocks belong between the two.
            self._blocks.insert(0, Block({}, 0))
            self._bounds[:1] = [b"", head.names[0]]
        self._insert(first, whole=not others)
        if others:
            *inner, last = others
            number = bisect_right(self._bounds, removed.bounds[1])
            self._blocks[number:number] = inner
            self._bounds[number:number] = removed.bounds[1:-1]
            self._insert(last)
        self._size += len(removed)

    def _insert(self, block: Block[V], whole: bool = True) -> None:
        """Inserts a block between two adjacent names. ``whole``: no further blocks will follow it."""
        first = block.names[0]
        number = bisect_right(self._bounds, first) - 1
        before = self._blocks[number]
        is_last = whole or not before.rows or before.names[-1] < first
        if is_last and len(before) + len(block) <= BLOCK_MAX // 2:
            before = self._writable(number)
            before.rows.update(block.rows)
            before.names_changed()
            before.newest = max(before.newest, block.newest)
            return
        new = [before, block] if before.rows else [block]
        at = bisect_left(before.names, first)
        if at < len(before):
            before = self._writable(number)
            following = self._split_off(before, at, len(before))
            new = [each for each in (before, block, following) if each.rows]
        self._blocks[number : number + 1] = new
        self._bounds[number : number + 1] = [self._bounds[number], *(each.names[0] for each in new[1:])]

    def _parts(self, prefix: bytes) -> Iterator[tuple[int, Block[V], int, int]]:
        """Locates the names with this prefix, as tuples of block number, block, and begin and end within the block."""
        return _spans(self._blocks, self._numbers(prefix), prefix, prefix_end(prefix))

    def _numbers(self, prefix: bytes) -> range:
        """Returns the positions of the blocks that may have names with this prefix. The range is never empty."""
        bounds, limit = self._bounds, prefix_end(prefix)
        first = bisect_right(bounds, prefix) - 1
        following = len(bounds) if limit is None else bisect_left(bounds, limit, 1)
        return range(first, following)
