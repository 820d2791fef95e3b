"""Which rows of the catalog changed last, so that a reader with a copy of it can fetch only those.

This is a server's own memory: it is neither replicated nor saved. It may name rows of a command that was rolled back.
"""

from __future__ import annotations

from collections import deque
from itertools import takewhile

CHANGES_MAX = 4096
"""A reader that has missed more reads the whole catalog again."""

RowName = tuple[str, str, str, str]
"""The table, the node, the ID of the instance or check, and the name of the service. The last two may be empty."""


class ChangedRows:
    """The last ``CHANGES_MAX`` changes, the oldest first."""

    __slots__ = ("_changes",)

    def __init__(self) -> None:
        self._changes: deque[tuple[int, RowName]] = deque(maxlen=CHANGES_MAX)

    def add(self, index: int, row: RowName) -> None:
        self._changes.append((index, row))

    def since(self, index: int) -> list[RowName] | None:
        """The rows that were written or removed after ``index``, each once. None if some may be forgotten."""
        newer = [row for _, row in takewhile(lambda change: change[0] > index, reversed(self._changes))]
        return None if len(newer) == CHANGES_MAX else list(dict.fromkeys(reversed(newer)))
