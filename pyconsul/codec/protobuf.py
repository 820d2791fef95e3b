"""Encodes Protocol Buffers messages from tables: each field's name in the record, its number, and its kind."""

import struct
from collections.abc import Callable, Iterable
from typing import Any

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.errors import DecodeError

VARINT, FIXED_64, SIZED, FIXED_32 = 0, 1, 2, 5

PREFIX_BYTES = 5
"""The size of the gRPC message prefix that ``framed`` adds."""

Kind = Callable[[int, Any], bytes]
"""The encoder of a protobuf field. It takes the field number and the value, and returns b"" for a zero scalar."""

_ONE_BYTE = [bytes((value,)) for value in range(128)]


def varint(value: int) -> bytes:
    """Encodes an integer as a protobuf varint. A negative number is encoded as its 64-bit two's complement."""
    if 0 <= value < 128:
        return _ONE_BYTE[value]
    value &= 2**64 - 1
    found = bytearray()
    while value > 127:
        found.append(value & 127 | 128)
        value >>= 7
    found.append(value)
    return bytes(found)


def sized(number: int, data: bytes) -> bytes:
    return varint(number << 3 | SIZED) + varint(len(data)) + data


def integer(number: int, value: int) -> bytes:
    return varint(number << 3 | VARINT) + varint(value) if value else b""


def text(number: int, value: str) -> bytes:
    return sized(number, value.encode("utf-8", "replace")) if value else b""


def duration(number: int, value: str | int) -> bytes:
    """Writes a duration, given in Go's notation or in nanoseconds."""
    ns = parse_duration(value) if isinstance(value, str) else value
    return sized(number, integer(1, ns // SECOND) + integer(2, ns % SECOND)) if ns else b""


def message(*fields: tuple[str, int, Kind]) -> Kind:
    """Returns the encoder of a nested message, given the name, number and encoder of each of its fields.

    The encoder of a field with the name ``""`` gets the whole record instead of one of its values.
    """

    def write(number: int, record: Any) -> bytes:
        parts = []
        for name, field, kind in fields:
            value = record.get(name) if name else record
            if value is not None:
                parts.append(kind(field, value))
        return sized(number, b"".join(parts))

    return write


def each(kind: Kind) -> Kind:
    """Returns the encoder of a repeated field whose items ``kind`` encodes. Empty items are encoded too."""

    def write(number: int, values: Iterable[Any]) -> bytes:
        return b"".join(kind(number, value) or sized(number, b"") for value in values)

    return write


def map_of(kind: Kind) -> Kind:
    def write(number: int, values: dict[str, Any]) -> bytes:
        return b"".join(sized(number, text(1, name) + kind(2, value)) for name, value in values.items())

    return write


def free(number: int, value: dict[str, Any]) -> bytes:
    """Encodes an arbitrary JSON object as a google.protobuf.Struct."""
    return sized(number, map_of(_value)(1, value))


def _value(number: int, value: Any) -> bytes:
    """Encodes a google.protobuf.Value, also an empty one."""
    if value is None:
        written = varint(1 << 3 | VARINT) + b"\0"
    elif isinstance(value, bool):
        written = varint(4 << 3 | VARINT) + varint(value)
    elif isinstance(value, (int, float)):
        written = varint(2 << 3 | FIXED_64) + struct.pack("<d", value)
    elif isinstance(value, str):
        written = sized(3, value.encode("utf-8", "replace"))
    elif isinstance(value, dict):
        written = free(5, value)
    else:
        written = sized(6, b"".join(_value(1, item) for item in value))
    return sized(number, written)


def framed(message: bytes) -> bytes:
    """Prepends gRPC's message prefix: a zero byte for "not compressed", and the length of the message."""
    return b"\0" + len(message).to_bytes(4, "big") + message


def read(data: bytes) -> dict[int, int | bytes]:
    """Decodes a message's fields by number; of duplicates the last wins. Raises DecodeError."""
    found: dict[int, int | bytes] = {}
    at = 0
    while at < len(data):
        key, at = _read_varint(data, at)
        number, kind = key >> 3, key & 7
        if kind == VARINT:
            found[number], at = _read_varint(data, at)
            continue
        if kind == SIZED:
            size, at = _read_varint(data, at)
        elif kind in (FIXED_64, FIXED_32):
            size = 8 if kind == FIXED_64 else 4
        else:
            raise DecodeError(f"protobuf: no such type: {kind}")
        if at + size > len(data):
            raise DecodeError("protobuf: unexpected end")
        found[number], at = data[at : at + size], at + size
    return found


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while shift < 70 and at < len(data):
        value |= (data[at] & 127) << shift
        at, shift = at + 1, shift + 7
        if data[at - 1] < 128:
            return value, at
    raise DecodeError("protobuf: unreadable number")
