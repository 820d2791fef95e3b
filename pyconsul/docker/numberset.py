"""Reads and edits Docker's run-length encoded bitmap (libnetwork's ``bitseq``) of allocated addresses and VXLAN IDs.

The encoding begins with the size and the number of free entries, 8 bytes each, followed by runs of equal blocks. A run
consists of a 4-byte block and an 8-byte repeat count. A block covers 32 numbers, with the highest bit for the lowest
number.
"""

import struct
from collections.abc import Iterable, Iterator

import msgspec

from pyconsul.errors import DecodeError

BLOCK = 32
_HEAD = struct.Struct(">QQ")
_RUN = struct.Struct(">IQ")


class NumberSet(msgspec.Struct, frozen=True):
    """A set of allocated numbers as a run-length encoded bitmap. ``runs`` holds (32-bit block, repeat count) pairs."""

    size: int
    free: int
    runs: tuple[tuple[int, int], ...]

    @classmethod
    def decode(cls, data: bytes) -> NumberSet:
        """Parses libnetwork's binary encoding of the bitmap. Raises DecodeError if the length is invalid."""
        if len(data) < _HEAD.size or (len(data) - _HEAD.size) % _RUN.size:
            raise DecodeError(f"a set of numbers cannot have {len(data)} bytes")
        size, free = _HEAD.unpack_from(data)
        return cls(size, free, tuple(_RUN.iter_unpack(data[_HEAD.size :])))

    def encode(self) -> bytes:
        return _HEAD.pack(self.size, self.free) + b"".join(_RUN.pack(*run) for run in self.runs)

    def __iter__(self) -> Iterator[int]:
        """Yields the allocated numbers in order. There may be millions, so consume only as many as you need."""
        first = 0
        for block, count in self.runs:
            bits = [bit for bit in range(BLOCK) if block >> (BLOCK - 1 - bit) & 1]
            if bits:
                for start in range(first, first + BLOCK * count, BLOCK):
                    yield from (start + bit for bit in bits)
            first += BLOCK * count

    def without(self, numbers: Iterable[int]) -> NumberSet:
        """Returns a copy of the set with these numbers released. All of them must be allocated."""
        released: dict[int, int] = {}
        for number in numbers:
            at, bit = divmod(number, BLOCK)
            released[at] = released.get(at, 0) | 1 << (BLOCK - 1 - bit)
        runs: list[tuple[int, int]] = []
        first = 0
        for block, count in self.runs:
            after = first + count
            for at in sorted(at for at in released if first <= at < after):
                _append(runs, block, at - first)
                _append(runs, block & ~released[at], 1)
                first = at + 1
            _append(runs, block, after - first)
            first = after
        freed = sum(mask.bit_count() for mask in released.values())
        return NumberSet(self.size, self.free + freed, tuple(runs))


def _append(runs: list[tuple[int, int]], block: int, count: int) -> None:
    """Appends a run of blocks, and merges it with the previous run if the blocks are equal, as Docker does."""
    if not count:
        return
    if runs and runs[-1][0] == block:
        count += runs.pop()[1]
    runs.append((block, count))
