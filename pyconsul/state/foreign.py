"""Records from Consul's snapshots that pyconsul does not serve. They are written back when a snapshot is saved."""

from collections.abc import Sequence


class ForeignRecords:
    """The records of a restored Consul snapshot that pyconsul does not use, each as its type and its raw bytes."""

    row_type = tuple[int, bytes]

    def __init__(self) -> None:
        self.rows: Sequence[tuple[int, bytes]] = ()

    def freeze(self) -> Sequence[tuple[int, bytes]]:
        return self.rows

    def load(self, rows: Sequence[tuple[int, bytes]]) -> None:
        self.rows = rows

    def extend(self, rows: Sequence[tuple[int, bytes]]) -> None:
        self.rows = [*self.rows, *rows]
