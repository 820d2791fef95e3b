"""Keeps what was made of the state, such as encoded answers, until that part of the state changes.

A version tells which state a value was made of, for example the index of a service. It must change with everything
that the value shows. ``Store.epoch`` belongs to it, too: after a snapshot, the same index may mean another state.

What depends on rights is kept by the token's authorizer (``Store.viewer``), which is resolved before each use. What
another datacenter has answered is never kept, because no version here changes with it.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

V = TypeVar("V")

ENTRY_BYTES = 768
"""What Python needs for each entry, with its question and version."""
SHARE_MAX = 8
"""A value may take this part of the memory at most."""


class Kept(Generic[V]):
    """Values by question. When there are more than ``bytes_max``, the oldest go first."""

    __slots__ = ("_bytes", "_bytes_max", "_found")

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = 0
        self._found: dict[Hashable, tuple[Hashable, V, int]] = {}

    def find(self, question: Hashable, version: Hashable) -> V | None:
        """None if nothing is kept for this question, or only something older."""
        found = self._found.get(question)
        return found[1] if found is not None and found[0] == version else None

    def keep(self, question: Hashable, version: Hashable, value: V, size: int) -> None:
        """Takes the place of what was kept for the question. ``size``: how many bytes both have."""
        size += ENTRY_BYTES
        old = self._found.pop(question, None)
        if old is not None:
            self._bytes -= old[2]
        if size > self._bytes_max // SHARE_MAX:
            return
        self._found[question] = (version, value, size)
        self._bytes += size
        while self._bytes > self._bytes_max:
            self._bytes -= self._found.pop(next(iter(self._found)))[2]
