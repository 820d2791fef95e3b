"""How an undo of many keys is divided into writes. The command ``kv undo`` must know that as well as the servers."""

lazy from collections.abc import Callable, Iterable, Iterator

KEYS_MAX = 2000
"""The most keys that an undo writes per Raft log entry, so that applying an entry blocks the event loop briefly."""
BYTES_MAX = 8 << 20


def undo_batches[T](changes: Iterable[T], size_of: Callable[[T], int]) -> Iterator[list[T]]:
    """Yields the changes of each write. ``size_of`` returns the size of the value that a change restores."""
    batch: list[T] = []
    size = 0
    for change in changes:
        length = size_of(change)
        if batch and (len(batch) == KEYS_MAX or size + length > BYTES_MAX):
            yield batch
            batch, size = [], 0
        batch.append(change)
        size += length
    if batch:
        yield batch
