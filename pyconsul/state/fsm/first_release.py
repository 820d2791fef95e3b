"""Tells entries of the first release from those of the second, and writes entries for it.

Both releases gave commands the same numbers, and some of them another meaning (state/first_release.py). But nodes and
services had got new fields in between, and every entry has all fields that its writer knew. An entry with neither is
taken to be from the writer of the last one that tells.
"""

from __future__ import annotations

from typing import Any

import msgspec

from pyconsul.model.txn import NodeOp, ServiceOp
from pyconsul.state.fsm.commands import Command, Register, Txn, encode

NODE_FIELDS, SERVICE_FIELDS = 8, 17
"""Nodes and services have so many fields in the first release."""

_NODE_AT = 2
"""Where the node of a ``Register`` begins: the heads of the array and of the command are before it."""
_NODE_HEAD = 0x90 + NODE_FIELDS
"""The beginning of an array with so many items in msgpack."""

_FIELDS_OF = {2: NODE_FIELDS, 3: SERVICE_FIELDS}
"""By the number of the operation."""

_read = msgspec.msgpack.Decoder().decode
_write = msgspec.msgpack.Encoder().encode


def is_of_first_release(command: Command[Any], data: bytes) -> bool | None:
    """``data``: the command's entry. None: it does not tell."""
    if type(command) is Register:
        return data[_NODE_AT] == _NODE_HEAD
    if type(command) is Txn and any(isinstance(op, NodeOp | ServiceOp) for op in command.ops):
        number, _, record = next(op for op in _read(data)[1] if op[0] in _FIELDS_OF)
        return len(record) == _FIELDS_OF[number]
    return None


def encode_for_first_release(command: Command[Any]) -> bytes:
    """The entry as the first release writes it. What came later must have its default."""
    data = encode(command)
    if type(command) is Register:
        number, node, service, *rest = _read(data)
        return _write([number, node[:NODE_FIELDS], service and service[:SERVICE_FIELDS], *rest])
    if type(command) is Txn:
        number, ops = _read(data)
        return _write([number, [_cut(op) for op in ops]])
    return data


def _cut(op: list[Any]) -> list[Any]:
    return [*op[:2], op[2][: _FIELDS_OF[op[0]]]] if op[0] in _FIELDS_OF else op
