"""Fields and their kinds. A table of fields reads JSON, serializes it, describes both to OpenAPI, and defines the keys
in configuration files. ``field_table`` derives MessagePack and protobuf from it.

All readers raise DecodeError with the messages of Go's decoder.
"""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable
from functools import cache
from math import isfinite
from typing import Any, NamedTuple

import msgspec

from pyconsul.codec import protobuf
from pyconsul.codec.base64 import decode_base64
from pyconsul.codec.duration import format_duration, parse_duration
from pyconsul.codec.go_numbers import UINT64_MAX
from pyconsul.codec.utf8 import to_text, valid_text
from pyconsul.errors import DecodeError

Schema = dict[str, Any]
Converter = Callable[[Any], Any]
_word_begins = re.compile("(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


Predicate = Callable[[Any], bool]
"""A compiled filter expression: whether a record matches."""


class Kind(NamedTuple):
    """The type of a field, and its form in each format. A converter that is None leaves the value as it is."""

    read: Converter
    """From JSON in a request."""
    schema: Schema
    """For OpenAPI."""
    in_files: str = "any"
    """Its type in configuration files."""
    inner: tuple[Field, ...] = ()
    """The fields of an object, or of each object in a list or map."""
    serialize: Converter | None = None
    """To JSON in a response."""
    null_counts: bool = False
    """null is a value of its own. Otherwise it is as if the field was left out."""
    to_msgpack: Converter | None = None
    from_msgpack: Converter | None = None
    """None: by way of JSON and ``read``."""
    json_to_msgpack: Converter | None = None
    msgpack_to_json: Converter | None = None
    """RPC replies are made of JSON responses, and the other way round. Objects are converted by ``inner``."""
    to_protobuf: protobuf.Kind | None = None
    """From the JSON value. Objects are written by ``inner``."""


class Field(NamedTuple):
    """One row of a table."""

    name: str
    """In JSON and MessagePack."""
    attribute: str
    """Of the record. Empty: the field is accepted and not stored."""
    kind: Kind
    number: int | tuple[int, int] | None = None
    """In protobuf, or ``NOT_IN_PROTOBUF``. A pair is the number of a nested message and the number in there."""
    omit: bool = False
    """Left out of JSON while it is empty."""
    null: bool = False
    """null while it is empty."""
    empty: Any = None
    """Serialized in place of a value that is empty or not stored."""
    underscored: bool = False
    """The agent's own endpoints accept the name of configuration files (``tls_server_name``), too."""
    read_only: bool = False
    """The server sets it. In a request it is accepted and ignored."""
    split: tuple[str, ...] = ()
    """The attributes that store the inner fields of an object. ``attribute`` is then a property that joins them."""

    @property
    def in_responses(self) -> bool:
        return bool(self.attribute) or self.empty is not None

    @property
    def in_files(self) -> str:
        """The name in configuration files."""
        return snake_case(self.name)


@cache
def snake_case(name: str) -> str:
    """``DNSNodeTTL`` is ``dns_node_ttl``."""
    return _word_begins.sub("_", name).lower()


class WrongTypeError(DecodeError):
    """A JSON value of another type than the field takes. ``holder``, ``path``: the object that has the field, and the
    path to it. ``in_named``: the outermost object so far has a name.
    """

    def __init__(self, given: str, wanted: str, holder: str = "", path: str = "", in_named: bool = False) -> None:
        place = f"struct field {holder}.{path}" if path else "value"
        super().__init__(f"json: cannot unmarshal {given} into Go {place} of type {wanted}")
        self.given = given
        self.wanted = wanted
        self.holder = holder
        self.path = path
        self.in_named = in_named


class Reader:
    """Reads JSON objects: names match in any case of letters, of one given twice the last counts.

    ``strict``: unknown names are errors. ``underscored``: the agent's own endpoints read it. ``go``: what Consul calls
    the object, for messages; nothing for one that is called Alias there while it is read.
    """

    def __init__(self, fields: Iterable[Field], strict: bool = True, underscored: bool = False, go: str = "") -> None:
        self.fields = tuple(Field(field.name, "", ANY) if field.read_only else field for field in fields)
        self.type = (go if "." in go else f"structs.{go}") if go else "object"
        self._go = go.rpartition(".")[2]
        self._strict = strict
        self._by_name = {field.name.lower(): field for field in self.fields}
        if underscored:
            self._by_name |= {field.in_files: field for field in self.fields if field.underscored}

    def __call__(self, value: Any) -> dict[str, Any]:
        """The values of the fields that were given, by attribute; null is an object without fields."""
        found: dict[str, Any] = {}
        for name, item in an_object(value, self.type).items():
            field = self._by_name.get(name.lower())
            if field is None:
                if self._strict:
                    raise DecodeError(f'json: unknown field "{name}"')
            elif item is not None or field.kind.null_counts:
                try:
                    read = field.kind.read(item)
                except WrongTypeError as error:
                    raise self._named(error, field.name) from None
                if field.attribute:
                    found[field.attribute] = read
        return found

    def _named(self, error: WrongTypeError, field: str) -> WrongTypeError:
        """The same error as Go's decoder reports it for a whole object: with the path to the value."""
        path = field if self._go else f"Alias.{field}"
        holder = self._go
        if error.path:
            path = f"{path}.{error.path}"
            if error.in_named:
                holder = error.holder
        return WrongTypeError(error.given, error.wanted, holder, path, bool(self._go))


def serializer(name: str, fields: Iterable[Field]) -> Converter:
    """The function that turns a record into its JSON value: a Struct, which is encoded faster than a dict.

    It is compiled from the table, because a list of services is made of thousands of records.
    """
    fields = [field for field in fields if field.in_responses]
    shape = msgspec.defstruct(name, [(field.name, object) for field in fields], gc=False)
    names: dict[str, Any] = {"shape": shape, "UNSET": msgspec.UNSET}
    values = []
    for at, field in enumerate(fields):
        names |= {f"serialize{at}": field.kind.serialize, f"empty{at}": field.empty}
        value = f"record.{field.attribute}" if field.attribute else "None"
        if field.kind.serialize is not None:
            value = f"{value} and serialize{at}({value})" if field.omit else f"serialize{at}({value})"
        if field.omit:
            value += " or UNSET"
        elif field.null or field.empty is not None:
            value += f" or empty{at}"
        values.append(value)
    compiled: Converter = eval(f"lambda record: shape({', '.join(values)})", names)
    return compiled


def as_dict(serialized: Any) -> dict[str, Any]:
    """A copy of what a serializer returned, which may be changed."""
    found: dict[str, Any] = msgspec.to_builtins(serialized)
    return found


def reordered(fields: Iterable[Field], names: str) -> tuple[Field, ...]:
    """The fields with these names in this order, then all others. For views in which Consul has another order."""
    rank = {name: at for at, name in enumerate(names.split())}
    return tuple(sorted(fields, key=lambda field: rank.get(field.name, len(rank))))


def nested(*fields: Field, strict: bool = True, underscored: bool = False, go: str = "") -> Kind:
    """An object with a table of its own."""
    schema = {"type": "object", "properties": properties(fields)}
    return Kind(Reader(fields, strict, underscored, go), schema, "object", fields)


def list_of(kind: Kind) -> Kind:
    """A list of objects."""
    return Kind(
        lambda value: [kind.read(item) for item in a_list(value)],
        {"type": "array", "items": kind.schema},
        "objects",
        kind.inner,
    )


def or_null(kind: Kind) -> Kind:
    """null is a value of its own."""
    return kind._replace(
        read=lambda value: None if value is None else kind.read(value),
        schema={"oneOf": [kind.schema, {"type": "null"}]},
        null_counts=True,
    )


def properties(fields: Iterable[Field]) -> Schema:
    """The OpenAPI schemas of the fields of a request body."""
    return {field.name: field.kind.schema for field in fields if field.kind.schema}


def response_schema(fields: Iterable[Field]) -> Schema:
    """The OpenAPI schema of a record in a response."""
    found, required = {}, []
    for field in fields:
        if field.in_responses:
            schema = field.kind.schema
            if field.empty is None and (schema.get("type") in ("object", "array") or (field.null and "type" in schema)):
                schema = {"oneOf": [schema, {"type": "null"}]}
            found[field.name] = schema
            if not field.omit:
                required.append(field.name)
    return {"type": "object", "properties": found, "required": required}


# Values


def an_object(value: Any, wanted: str = "object") -> dict[str, Any]:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise _wrong_type(value, wanted)
    return value


def a_list(value: Any, wanted: str = "list") -> list[Any]:
    if not isinstance(value, list):
        raise _wrong_type(value, wanted)
    return value


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise _wrong_type(value, "string")
    return value


def _flag(value: Any) -> bool:
    if not isinstance(value, bool):
        raise _wrong_type(value, "bool")
    return value


def _integer(value: Any) -> int:
    if type(value) is not int or not -(2**63) <= value < 2**63:
        raise _wrong_type(value, "int")
    return value


def _unsigned(value: Any) -> int:
    if type(value) is not int or not 0 <= value <= UINT64_MAX:
        raise _wrong_type(value, "uint64")
    return value


def _bytes(value: Any) -> bytes:
    """Base64, or an array of numbers."""
    if not isinstance(value, list):
        return decode_base64(_text(value))
    for item in value:
        if item is not None and (type(item) is not int or not 0 <= item <= 255):
            raise _wrong_type(item, "uint8")
    return bytes(item or 0 for item in value)


def _number(value: Any) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise _wrong_type(value, "float64")
    return float(value)


def _duration(value: Any) -> int:
    if isinstance(value, str):
        return parse_duration(value)
    # Languages without a type for whole numbers write 10 s as 1e10.
    return _integer(int(value) if isinstance(value, float) and isfinite(value) else value)


def _texts(value: Any) -> list[str]:
    return ["" if item is None else _text(item) for item in a_list(value, "[]string")]


def a_map(value: Any, wanted: str = "object") -> dict[str, Any]:
    """An object whose names are anybody's. They are in order, as Go's maps are written."""
    return dict(sorted(an_object(value, wanted).items()))


def free(value: Any) -> Any:
    """Anything, with all objects in it as maps."""
    if isinstance(value, dict):
        return {name: free(item) for name, item in sorted(value.items())}
    return [free(item) for item in value] if isinstance(value, list) else value


def _text_map(value: Any) -> dict[str, str]:
    return {name: "" if item is None else _text(item) for name, item in a_map(value, "map[string]string").items()}


def _lists(value: Any) -> dict[str, list[str]]:
    return {name: _texts(item or []) for name, item in a_map(value, "map[string][]string").items()}


class SparseMap(dict[Any, Any]):
    """An object from Consul. A field that is missing is None, as it is empty in Go."""

    def __missing__(self, name: Any) -> None:
        return None


def as_json(value: Any) -> Any:
    """A MessagePack value with valid text in place of its strings.

    Consul's MessagePack has one type for text and bytes. It arrives as ``bytes`` from archives, and from RPC as ``str``
    with a surrogate for each byte that is not UTF-8.
    """
    if isinstance(value, bytes):
        return to_text(value)
    if isinstance(value, str):
        return valid_text(value)
    if isinstance(value, dict):
        return {as_json(name): as_json(item) for name, item in value.items()}
    return [as_json(item) for item in value] if isinstance(value, list) else value


def binary(value: Any) -> bytes:
    """The bytes of a MessagePack string."""
    return value if isinstance(value, bytes) else _text(value).encode("utf-8", "surrogateescape")


def _msgpack_text(value: Any) -> str:
    return to_text(value) if isinstance(value, bytes) else valid_text(_text(value))


def _wrong_type(value: Any, wanted: str) -> WrongTypeError:
    kinds = {dict: "object", list: "array", str: "string", bytes: "string", bool: "bool", type(None): "null"}
    given = kinds.get(type(value), "number")
    if given == "number" and wanted in ("int", "uint8", "uint64"):  # a fraction, or out of range
        given = f"number {value}"
    return WrongTypeError(given, wanted)


_TEXT: Schema = {"type": "string"}
_OBJECT: Schema = {"type": "object"}

TEXT = Kind(_text, _TEXT, "string", from_msgpack=_msgpack_text, to_protobuf=protobuf.text)
FLAG = Kind(_flag, {"type": "boolean"}, "bool", from_msgpack=_flag, to_protobuf=protobuf.integer)
INTEGER = Kind(_integer, {"type": "integer"}, "int", from_msgpack=_integer, to_protobuf=protobuf.integer)
"""64 bits with sign."""
UNSIGNED = INTEGER._replace(read=_unsigned, from_msgpack=_unsigned)
NUMBER = Kind(_number, {"type": "number"}, "float64")
NANOSECONDS = Kind(_duration, _TEXT, "duration", to_protobuf=protobuf.duration)
"""A duration, read from a text in Go's notation or from a number. It is serialized as a number."""
DURATION = NANOSECONDS._replace(
    serialize=format_duration,
    json_to_msgpack=_duration,
    msgpack_to_json=lambda value: format_duration(_duration(as_json(value))),
)
"""The same, in JSON as a text."""
BYTES = Kind(
    _bytes,
    {"type": "string", "contentEncoding": "base64"},
    from_msgpack=binary,
    json_to_msgpack=b64decode,
    msgpack_to_json=lambda value: b64encode(binary(value)).decode(),
)
TEXTS = Kind(_texts, {"type": "array", "items": _TEXT}, "strings", to_protobuf=protobuf.each(protobuf.text))
"""Null items count as empty texts."""
NUMBERS = Kind(lambda value: [_number(item) for item in a_list(value)], {"type": "array", "items": NUMBER.schema})
TEXT_MAP = Kind(
    _text_map, {"type": "object", "additionalProperties": _TEXT}, "map", to_protobuf=protobuf.map_of(protobuf.text)
)
LISTS = Kind(
    _lists,
    {"type": "object", "additionalProperties": TEXTS.schema},
    "lists",
    to_protobuf=protobuf.map_of(protobuf.message(("", 1, protobuf.each(protobuf.text)))),
)
"""Lists of texts by name."""
OBJECT = Kind(lambda value: free(an_object(value, "map[string]interface {}")), _OBJECT, to_protobuf=protobuf.free)
"""Stored as it is given, but for the order of names."""
ANY = Kind(lambda value: value, {})
