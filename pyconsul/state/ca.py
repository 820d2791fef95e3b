"""The Connect CA's table: at most one row, with the configuration and all roots."""

from collections.abc import Sequence

import msgspec

from pyconsul.model.ca import CaState, Root
from pyconsul.state.watch import Watches


class CATable:
    """The single-row table of the Connect CA. ``current`` is None until the CA is initialized, on its first use."""

    row_type = CaState

    def __init__(self, watches: Watches) -> None:
        self.current: CaState | None = None
        self._watches = watches

    @property
    def index(self) -> int:
        return 0 if self.current is None else self.current.modify_index

    def set(self, index: int, ca: CaState, expected: int) -> bool:
        """Replaces the CA's state if its index is ``expected`` (0 if there is no CA yet). Returns whether it did."""
        old = self.current
        if self.index != expected:
            return False
        before = {} if old is None else {root.id: root for root in old.roots}
        self.current = msgspec.structs.replace(
            ca,
            roots=[_with_indexes(root, before.get(root.id), index) for root in ca.roots],
            create_index=index if old is None else old.create_index,
            modify_index=index,
        )
        self._watches.touch("table", "ca")
        return True

    def freeze(self) -> Sequence[CaState]:
        return [] if self.current is None else [self.current]

    def load(self, rows: Sequence[CaState]) -> None:
        self.current = rows[0] if rows else None

    extend = load


def _with_indexes(root: Root, old: Root | None, index: int) -> Root:
    if root == old:
        return root
    return msgspec.structs.replace(root, create_index=old.create_index if old else index, modify_index=index)
