"""What to write and delete at the target so that it has the keys of the source. No IO.

The target becomes a copy: keys that only it has are deleted. Whoever uses it for something else is asked first, and is
recognized by indexes. Each of our writes also writes the mark, so what is newer than the mark was written by others.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import msgspec

MARK = ".pyconsul-migration"
"""The name of the mark, behind the prefix."""

STEPS_MAX = 64
"""Consul 1.10 takes so many operations in one transaction; later versions take more."""
TRANSACTION_BYTES_MAX = 512 * 1024
"""Consul refuses more."""
BATCH_BYTES_MAX = TRANSACTION_BYTES_MAX // 2
STEP_BYTES = 100
"""What a step has beside its key and value, generously."""


class Pair(msgspec.Struct, rename="pascal", frozen=True, gc=False):
    """A key as the HTTP API shows it."""

    key: str
    value: bytes | None = None
    flags: int = 0
    session: str = ""
    modify_index: int = 0

    def is_like(self, other: Pair) -> bool:
        """Has the same content. Locks and indexes belong to a cluster."""
        return (self.value or b"") == (other.value or b"") and self.flags == other.flags

    @property
    def size(self) -> int:
        """How much the operation takes of a transaction, at most."""
        return len(self.value or b"") * 4 // 3 + 4 * len(self.key) + STEP_BYTES


Tree = Mapping[str, Pair]


@dataclass(slots=True)
class Changes:
    """What the target needs."""

    written: list[Pair] = field(default_factory=list)
    deleted: list[str] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.written) + len(self.deleted)

    @property
    def keys(self) -> list[str]:
        return sorted([*(pair.key for pair in self.written), *self.deleted])


def lasting(pairs: Iterable[Pair], mark: str, temporary: Collection[str]) -> dict[str, Pair]:
    """What is copied: neither the mark nor keys that are deleted together with their session (``temporary``)."""
    return {pair.key: pair for pair in pairs if pair.key != mark and pair.session not in temporary}


def difference(source: Tree, target: Tree) -> Changes:
    written = [pair for key, pair in source.items() if key not in target or not pair.is_like(target[key])]
    return Changes(written, [key for key in target if key not in source])


def written_by_others(changes: Changes, target: Tree, mark_index: int) -> list[str]:
    """Keys that would be overwritten or deleted although others wrote them. ``mark_index``: 0 without a mark."""
    return [key for key in changes.keys if key in target and target[key].modify_index > mark_index]


def batches(changes: Changes) -> Iterator[Changes]:
    """Parts that fit into one transaction each, together with the mark. A value that fits into none is alone."""
    batch, size = Changes(), 0
    steps: list[Pair | str] = [*changes.written, *changes.deleted]
    for step in steps:
        added = step.size if isinstance(step, Pair) else 4 * len(step) + STEP_BYTES
        if batch and (len(batch) == STEPS_MAX - 1 or size + added > BATCH_BYTES_MAX):
            yield batch
            batch, size = Changes(), 0
        if isinstance(step, Pair):
            batch.written.append(step)
        else:
            batch.deleted.append(step)
        size += added
    if batch:
        yield batch
