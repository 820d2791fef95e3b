"""How the fields of an RPC argument and the parts of an HTTP request correspond.

Each function here makes one ``FieldMap`` for a row of the method table. A field inside another is named by its path, as
``DirEnt.Key``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Literal, NamedTuple, TypeVar

from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.query import ReadOptions
from pyconsul.codec.fields import Field, Kind
from pyconsul.codec.times import pack_time
from pyconsul.errors import DecodeError
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_wire_string
from pyconsul.server.backend import ReadMode

T = TypeVar("T")
Fields = dict[str, Any]


class FieldMap(NamedTuple):
    """``parameters``: the query parameters that it accounts for.

    Serving: ``decode`` makes the part ``into`` of the request; ``serves`` says whether the row is for this argument.
    Forwarding: ``encode`` makes fields of the argument; ``forwards`` says whether the row is for this request;
    ``apply`` changes the value in the reply.
    """

    parameters: tuple[str, ...] = ()
    decode: Callable[[Argument], Any] | None = None
    encode: Callable[[Call], Fields] | None = None
    into: Literal["query", "argument", "body", "options", "node", "client"] = "query"
    serves: Callable[[Argument], object] | None = None
    forwards: Callable[[Call], object] | None = None
    apply: Callable[[Call, Any], Any] | None = None


def getter(field: str, get: Callable[[Argument, str], T]) -> Callable[[Argument], T]:
    """Reads a field by its path. ``get``: the method of ``Argument`` for its type."""
    outer, _, inner = field.partition(".")
    if not inner:
        return lambda argument: get(argument, field)
    return lambda argument: get(argument.part(outer), inner)


# Query parameters that are sent in a field


def _parameter(name: str, field: str, get: Callable[[Argument], object], parse: Callable[[str], Any]) -> FieldMap:
    return FieldMap(
        (name,),
        lambda argument: ((name, str(value)),) if (value := get(argument)) else (),
        lambda call: {field: parse(call.query.get(name))} if name in call.query else {},
    )


def text(name: str, field: str) -> FieldMap:
    return _parameter(name, field, getter(field, Argument.text), str)._replace(
        encode=lambda call: {field: as_wire_string(call.query.raw(name))} if name in call.query else {}
    )


def number(name: str, field: str, parse: Callable[[str], int] = int) -> FieldMap:
    """``parse``: the handler's own parser, so that a wrong value is refused in the same words."""
    return _parameter(name, field, getter(field, Argument.number), parse)


def flag(name: str, field: str, parse: Callable[[str], bool] = lambda value: True) -> FieldMap:
    """Without ``parse``, it is set by being there."""
    is_set = getter(field, Argument.flag)
    return _parameter(name, field, lambda argument: is_set(argument) and "true", parse)


def read_options(argument: Argument) -> ReadOptions:
    """The consistency mode and the options of a blocking query."""
    mode = ReadMode.DEFAULT
    if argument.flag("RequireConsistent"):
        mode = ReadMode.CONSISTENT
    elif argument.flag("AllowStale"):
        mode = ReadMode.STALE
    return ReadOptions(mode, max(0, argument.number("MinQueryIndex")), argument.number("MaxQueryTime"))


def mode_fields(mode: ReadMode) -> Fields:
    return {"AllowStale": mode is ReadMode.STALE, "RequireConsistent": mode is ReadMode.CONSISTENT}


# Query parameters that are not sent


def on_reply(name: str, apply: Callable[[Call, Any], Any]) -> FieldMap:
    """The forwarding server applies the parameter to the value in the reply."""
    return FieldMap((name,), apply=apply)


def in_response(*names: str) -> FieldMap:
    """The row's ``respond`` looks at these."""
    return FieldMap(names)


def no_effect(*names: str) -> FieldMap:
    """The handler ignores these in the requests that the row is for."""
    return FieldMap(names)


# Path and body


def path(field: str) -> FieldMap:
    """The argument in the path."""
    return FieldMap((), getter(field, Argument.data), lambda call: {field: as_wire_string(call.argument)}, "argument")


def body_fields(call: Call) -> Fields:
    """A JSON body by Consul's names of its fields, with durations and times as RPC has them."""
    declared = getattr(call.access_rules, "body", None)
    assert isinstance(declared, Body)
    return _named(declared.fields, call.fields)


def _named(fields: Iterable[Field], found: Fields) -> Fields:
    return {
        field.name: pack_time(value) if field.attribute == "expires_ns" else _inner(field.kind, value)
        for field in fields
        if field.attribute and field.attribute in found
        for value in (found[field.attribute],)
    }


def _inner(kind: Kind, value: Any) -> Any:
    if isinstance(value, list):
        return [_inner(kind, item) for item in value]
    return _named(kind.inner, value) if kind.inner and isinstance(value, dict) else value


def body(
    field: str,
    decode: Callable[[Argument], Any] = lambda record: record.fields,
    encode: Callable[[Call], Fields] = body_fields,
) -> FieldMap:
    """The body is the record in ``field``; with an empty ``field``, it is the whole argument."""
    if not field:
        return FieldMap((), decode, encode, "body")
    return FieldMap((), lambda argument: decode(argument.part(field)), lambda call: {field: encode(call)}, "body")


def filled(fields: Fields) -> Fields:
    """Go sends every field, also the empty ones."""
    return {name: item for name, item in fields.items() if item}


# Which row is for a call or a request


def fixed(field: str, value: str | bool) -> FieldMap:
    """The row serves calls with this value, and sends it."""
    get = getter(field, Argument.flag if isinstance(value, bool) else Argument.text)
    return FieldMap(encode=lambda call: {field: value}, serves=lambda argument: get(argument) == value)


def if_set(field: str) -> FieldMap:
    """The row serves calls in which this text is not empty."""
    return FieldMap(serves=getter(field, Argument.text))


def having(parameter: str | FieldMap, empty: str = "") -> FieldMap:
    """The row forwards requests with this parameter, and serves calls with it. ``empty``: for an empty field."""
    mapping = FieldMap((parameter,)) if isinstance(parameter, str) else parameter
    (name,), decode = mapping.parameters, mapping.decode
    return mapping._replace(
        decode=lambda argument: (decode and decode(argument)) or ((name, empty),),
        forwards=lambda call: name in call.query,
    )


# Validation


def checked(check: Callable[[Call], object]) -> FieldMap:
    """Runs the handler's own check before a request is forwarded, because errors of RPC have no status."""

    def encode(call: Call) -> Fields:
        check(call)
        return {}

    return FieldMap(encode=encode)


def unsupported(field: str, error: str) -> FieldMap:
    """Refuses calls in which this text is not empty."""
    get = getter(field, Argument.text)

    def decode(argument: Argument) -> tuple[()]:
        if get(argument):
            raise DecodeError(error)
        return ()

    return FieldMap(decode=decode)
