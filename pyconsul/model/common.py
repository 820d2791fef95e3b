"""Fields and kinds that several records have."""

from __future__ import annotations

from pyconsul.codec.fields import ANY, TEXT, UNSIGNED, Field, Kind, binary
from pyconsul.codec.times import format_time, pack_time, parse_time, unpack_time

INDEXES = (Field("CreateIndex", "create_index", UNSIGNED), Field("ModifyIndex", "modify_index", UNSIGNED))
READ_ONLY_INDEXES = tuple(field._replace(read_only=True) for field in INDEXES)
NAMESPACE = Field("Namespace", "", ANY)
PARTITION = Field("Partition", "", TEXT)
"""Sent by clients of Consul Enterprise, too; they have no meaning here."""

ZERO_TIME = "0001-01-01T00:00:00Z"
_PACKED_ZERO_TIME = b"\x01" + bytes(12) + b"\xff\xff"
"""Go's time that is not set."""


def numbered_indexes(number: int) -> tuple[Field, ...]:
    """``INDEXES`` of a record that is sent in protobuf, where they are a nested message with this number."""
    return tuple(field._replace(number=(number, at)) for at, field in enumerate(INDEXES, 1))


def time_to_msgpack(text: str) -> bytes:
    return (not text.startswith("0001-") and pack_time(parse_time(text))) or _PACKED_ZERO_TIME


def time_from_msgpack(value: str | bytes | None) -> int:
    return unpack_time(binary(value or b""))


def time_to_json(value: str | bytes | None) -> str | None:
    """None for a time that is not set."""
    return format_time(ns) if (ns := time_from_msgpack(value)) else None


TIME = Kind(
    lambda value: parse_time(TEXT.read(value)),
    {"type": "string", "format": "date-time"},
    serialize=format_time,
    to_msgpack=pack_time,
    from_msgpack=time_from_msgpack,
    json_to_msgpack=time_to_msgpack,
    msgpack_to_json=time_to_json,
)
"""Nanoseconds since 1970; 0: not set. A field that is serialized even then has ``empty=ZERO_TIME``."""


def named_fields(names: str, **kinds: Kind) -> tuple[Field, ...]:
    """The table of an object that is not stored. A name that ends in ``?`` is left out while it is empty.

    ``kinds``: of the fields that are not the same in JSON and MessagePack.
    """
    fields = []
    for written in names.split():
        name = written.rstrip("?")
        kind = kinds.get(name, ANY)
        fields.append(Field(name, name, kind, omit=written != name, empty=ZERO_TIME if kind is TIME else None))
    return tuple(fields)
