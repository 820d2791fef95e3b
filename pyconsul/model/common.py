"""Field declarations and field types that the tables of several records share, such as Raft indexes and times."""

from pyconsul.codec.fields import ANY, TEXT, UNSIGNED, Field, Kind, binary
from pyconsul.codec.times import format_time, pack_time, parse_time, unpack_time

INDEXES = (Field("CreateIndex", "create_index", UNSIGNED), Field("ModifyIndex", "modify_index", UNSIGNED))
READ_ONLY_INDEXES = tuple(field._replace(read_only=True) for field in INDEXES)
NAMESPACE = Field("Namespace", "", ANY)
PARTITION = Field("Partition", "", TEXT)
"""Namespace and partition are accepted, because clients of Consul Enterprise send them, but they have no effect."""

ZERO_TIME = "0001-01-01T00:00:00Z"
_PACKED_ZERO_TIME = b"\x01" + bytes(12) + b"\xff\xff"
"""Go's zero time, which means "not set", in its binary encoding."""


def numbered_indexes(number: int) -> tuple[Field, ...]:
    """Returns the ``INDEXES`` fields for protobuf, where they form a nested message with this field number."""
    return tuple(field._replace(number=(number, at)) for at, field in enumerate(INDEXES, 1))


def time_to_msgpack(text: str) -> bytes:
    return (not text.startswith("0001-") and pack_time(parse_time(text))) or _PACKED_ZERO_TIME


def time_from_msgpack(value: str | bytes | None) -> int:
    return unpack_time(binary(value or b""))


def time_to_json(value: str | bytes | None) -> str | None:
    """Converts a time from Go's binary encoding to its JSON string, or to None if it is not set."""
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
"""The field type for times, which are stored as nanoseconds since 1970, or 0 if not set. A field that is serialized
even when it is not set has ``empty=ZERO_TIME``."""


def named_fields(names: str, **kinds: Kind) -> tuple[Field, ...]:
    """Builds a field table from space-separated field names, for an object that is not a stored record.

    A field whose name ends in ``?`` is omitted when empty. ``kinds`` gives the types of the fields whose values differ
    between JSON and MessagePack.
    """
    fields = []
    for written in names.split():
        name = written.rstrip("?")
        kind = kinds.get(name, ANY)
        fields.append(Field(name, name, kind, omit=written != name, empty=ZERO_TIME if kind is TIME else None))
    return tuple(fields)
