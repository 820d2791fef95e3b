"""Pieces of a restore."""

from pyconsul.model.kv import KVEntry
from pyconsul.state.fsm.commands import RestorePiece
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import KEYS


def piece(id_: str, number: int, *names: bytes) -> RestorePiece:
    (rows,) = encode_rows([KVEntry(name, b"new", 0, 50, 50) for name in names])
    return RestorePiece(id_, number, KEYS, rows)
