"""Keeps the C library from returning the buffers of large responses to the kernel after each chunk."""

from __future__ import annotations

BLOCK_BYTES = 1024 * 1024


def keep_spare_heap() -> None:
    """Makes glibc keep twice ``BLOCK_BYTES`` of free heap. With other C libraries, it has no effect.

    glibc keeps twice the size of the largest block that was freed so far (``M_MMAP_THRESHOLD`` in mallopt(3)). An agent
    that has freed nothing larger than a chunk of a response shrinks its heap after each chunk, and grows it again for
    the next. The page faults triple the cost of sending a long list.
    """
    bytes(BLOCK_BYTES)
