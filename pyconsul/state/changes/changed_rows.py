"""Tracks the catalog rows that changed most recently, so that a reader with a copy can fetch only those rows.

The list is local to a server: it is neither replicated nor saved. It may name rows of a command that was rolled back.
"""

from __future__ import annotations

from collections import deque
from itertools import takewhile

CHANGES_MAX = 4096
"""The number of row changes that are remembered. A reader that has missed more reads the whole catalog again."""

RowName = tuple[str, str, str, str]
"""The identity of a catalog row: table, node, instance or check ID, and service name. The last two may be empty."""


class ChangedRows:
    """A ring buffer of the last ``CHANGES_MAX`` changes to catalog rows, oldest first."""

    __slots__ = ("_changes",)

    def __init__(self) -> None:
        self._changes: deque[tuple[int, RowName]] = deque(maxlen=CHANGES_MAX)

    def add(self, index: int, row: RowName) -> None:
        self._changes.append((index, row))

    def since(self, index: int) -> list[RowName] | None:
        """Returns the distinct rows written or removed after ``index``, or None if some may have left the buffer."""
        newer = [row for _, row in takewhile(lambda change: change[0] > index, reversed(self._changes))]
        return None if len(newer) == CHANGES_MAX else list(dict.fromkeys(reversed(newer)))
