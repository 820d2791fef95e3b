"""An undo log that rolls back a registration or a transaction that fails halfway.

While ``record`` is true, a table adds ``(undo, key, old)`` before it changes a row. ``rollback`` calls them in reverse
order. The journal covers keys, tombstones, the index table and every ``Table``, but not, for example, autopilot, the CA
or the timeline. Other commands run without it, such as those for a single key, which cannot fail after a first change.
"""

from collections.abc import Callable
from typing import Any

from pyconsul.system.invariant import invariant

Undo = Callable[[Any, Any], None]
"""A callback ``undo(key, old)`` that restores a row to ``old``, or removes the row if ``old`` is None."""


class Journal:
    """The undo log that the tables of a store share. Transactions cannot be nested."""

    __slots__ = ("_entries", "record")

    def __init__(self) -> None:
        self.record = False
        self._entries: list[tuple[Undo, Any, Any]] = []

    def begin(self) -> None:
        invariant(not self.record, "a transaction inside a transaction")
        self.record = True

    def add(self, undo: Undo, key: object, old: object) -> None:
        self._entries.append((undo, key, old))

    def commit(self) -> None:
        invariant(self.record, "commit without a transaction")
        self.record = False
        self._entries.clear()

    def rollback(self) -> None:
        """Undoes everything since ``begin``."""
        invariant(self.record, "rollback without a transaction")
        self.record = False
        for undo, key, old in reversed(self._entries):
            undo(key, old)
        self._entries.clear()
