"""Tracks what has changed in the catalog most recently, so that a reader with a copy can fetch only that.

The lists are local to a server: they are neither replicated nor saved. They may name rows of a command that was rolled
back.
"""

from collections import OrderedDict, deque
from itertools import islice, takewhile

CHANGES_MAX = 4096
"""How many row changes or names are remembered. A reader that has missed more reads the whole catalog again."""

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


class ChangedNames:
    """The last ``CHANGES_MAX`` distinct nodes or services that have changed. ``position`` counts all changes."""

    __slots__ = ("_forgotten", "_positions", "position")

    def __init__(self) -> None:
        self.position = self._forgotten = 0
        self._positions: OrderedDict[str, int] = OrderedDict()
        """The position of each name's last change, oldest first. ``_forgotten`` is that of the last one dropped."""

    def add(self, name: str) -> None:
        positions = self._positions
        self.position = positions[name] = self.position + 1
        positions.move_to_end(name)
        if len(positions) > CHANGES_MAX:
            self._forgotten = positions.popitem(last=False)[1]

    def since(self, position: int, most: int) -> list[str] | None:
        """Returns the names that changed after ``position``, or None if they are more than ``most`` or not known."""
        if position < self._forgotten:
            return None
        positions = self._positions
        newer = list(islice(takewhile(lambda name: positions[name] > position, reversed(positions)), most + 1))
        return newer if len(newer) <= most else None
