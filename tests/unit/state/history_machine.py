"""A state machine with the key history turned on."""

import zlib
from typing import Any

import msgspec

from pyconsul.formats import FORMAT
from pyconsul.model.history import Author
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.state.history.reader import (
    HistoryReader,
)
from pyconsul.state.history.rows import PAGE
from pyconsul.state.store import Store

HOUR = 3_600_000
BEGUN = 1_700_000_000_000


class HistoryMachine:
    """A state machine whose commands tell who wrote them, and when."""

    def __init__(self, number: int = FORMAT) -> None:
        self.machine = StateMachine(Store())
        self.machine.store.use_format(number)
        self.now = BEGUN
        self.do(c.HistoryKeep(True, 0, BEGUN))

    @property
    def store(self) -> Store:
        return self.machine.store

    def do(self, command: Any, after_ms: int = 0, by: str = "", way: str = "") -> int:
        """Returns the index."""
        self.now += after_ms
        data = c.encode(command)
        if command.signed:
            data = with_header(data, msgspec.msgpack.encode(Author(name=by, way=way)), self.now)
        self.machine.apply_bytes(self.machine.applied_index + 1, data)
        return self.machine.applied_index

    def past(self, key: bytes = b"", recurse: bool = True) -> HistoryReader:
        return HistoryReader(self.store, key, recurse)

    def content(self) -> dict[bytes, tuple[bytes, int]]:
        return {entry.key: (entry.value, entry.flags) for entry in self.store.kv.list(b"")}

    def restart(self) -> None:
        machine = StateMachine(Store())
        machine.restore(list(self.machine.snapshot()))
        self.machine = machine


def holds(server: HistoryMachine, text: bytes) -> bool:
    """Whether a snapshot has this text."""
    rows = filter(None, server.store.history.freeze())
    return any(text in (zlib.decompress(row.data) if row.kind == PAGE else row.data) for row in rows)
