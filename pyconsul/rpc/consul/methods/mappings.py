"""Mappings between the fields of an RPC argument and the parts of an HTTP request.

Most functions here build one ``FieldMap`` for a row of the method table. A nested field is named by its dotted path,
such as ``DirEnt.Key``.
"""

from collections.abc import Callable, Iterable
from typing import Any, Literal, NamedTuple

from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.query import ReadOptions
from pyconsul.codec.fields import Field, Kind
from pyconsul.codec.times import pack_time
from pyconsul.errors import DecodeError
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_wire_string
from pyconsul.server.backend import ReadMode

Fields = dict[str, Any]


class FieldMap(NamedTuple):
    """A two-way mapping between part of an RPC argument and part of an HTTP request.

    ``parameters`` lists the query parameters that the mapping takes care of.

    When a call is served, ``serves`` says whether the row matches the argument, and ``decode`` builds the part of the
    request that ``into`` names.

    When a request is forwarded, ``forwards`` says whether the row matches the request, ``encode`` builds fields of the
    argument, and ``apply`` post-processes the result in the reply.
    """

    parameters: tuple[str, ...] = ()
    decode: Callable[[Argument], Any] | None = None
    encode: Callable[[Call], Fields] | None = None
    into: Literal["query", "argument", "body", "options", "node", "client"] = "query"
    serves: Callable[[Argument], object] | None = None
    forwards: Callable[[Call], object] | None = None
    apply: Callable[[Call, Any], Any] | None = None


def getter[T](field: str, get: Callable[[Argument, str], T]) -> Callable[[Argument], T]:
    """Returns a function that reads a field by its dotted path. ``get`` is the ``Argument`` method for its type."""
    outer, _, inner = field.partition(".")
    if not inner:
        return lambda argument: get(argument, field)
    return lambda argument: get(argument.part(outer), inner)


# Query parameters that are sent in a field of the RPC argument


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
    """Maps a query parameter to an integer field.

    ``parse`` should be the handler's own parser, so that an invalid value gets the same error as in a local request.
    """
    return _parameter(name, field, getter(field, Argument.number), parse)


def flag(name: str, field: str, parse: Callable[[str], bool] = lambda value: True) -> FieldMap:
    """Maps a query parameter to a boolean field. Without ``parse``, the parameter's presence means true."""
    is_set = getter(field, Argument.flag)
    return _parameter(name, field, lambda argument: is_set(argument) and "true", parse)


def read_options(argument: Argument) -> ReadOptions:
    """Reads the consistency mode and the blocking query options from a call's argument."""
    mode = ReadMode.DEFAULT
    if argument.flag("RequireConsistent"):
        mode = ReadMode.CONSISTENT
    elif argument.flag("AllowStale"):
        mode = ReadMode.STALE
    return ReadOptions(mode, max(0, argument.number("MinQueryIndex")), argument.number("MaxQueryTime"))


def mode_fields(mode: ReadMode) -> Fields:
    return {"AllowStale": mode is ReadMode.STALE, "RequireConsistent": mode is ReadMode.CONSISTENT}


# Query parameters that are not sent to the remote server


def on_reply(name: str, apply: Callable[[Call, Any], Any]) -> FieldMap:
    """Declares a query parameter that the forwarding server applies to the result itself, by calling ``apply``."""
    return FieldMap((name,), apply=apply)


def in_response(*names: str) -> FieldMap:
    """Declares query parameters that are not forwarded because the row's ``respond`` function handles them."""
    return FieldMap(names)


def no_effect(*names: str) -> FieldMap:
    """Declares query parameters that are not forwarded because the handler ignores them in this kind of request."""
    return FieldMap(names)


# Path and body


def path(field: str) -> FieldMap:
    """Maps the variable part of the URL path, such as a key or an ID, to a field of the RPC argument."""
    return FieldMap((), getter(field, Argument.data), lambda call: {field: as_wire_string(call.argument)}, "argument")


def body_fields(call: Call) -> Fields:
    """Returns the parsed request body under Consul's field names, with durations and times in their RPC encoding."""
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
    """Maps the request body to ``field`` of the RPC argument, or to the whole argument if ``field`` is empty."""
    if not field:
        return FieldMap((), decode, encode, "body")
    return FieldMap((), lambda argument: decode(argument.part(field)), lambda call: {field: encode(call)}, "body")


def filled(fields: Fields) -> Fields:
    """Drops the empty fields, which Go always sends."""
    return {name: item for name, item in fields.items() if item}


# Conditions that select a row of the method table


def fixed(field: str, value: str | bool) -> FieldMap:
    """Restricts a row to calls in which ``field`` has this value, and sets the field so when forwarding."""
    get = getter(field, Argument.flag if isinstance(value, bool) else Argument.text)
    return FieldMap(encode=lambda call: {field: value}, serves=lambda argument: get(argument) == value)


def if_set(field: str) -> FieldMap:
    """Restricts a row to calls in which this string field is not empty."""
    return FieldMap(serves=getter(field, Argument.text))


def having(parameter: str | FieldMap, empty: str = "") -> FieldMap:
    """Restricts a row to HTTP requests that have this query parameter, and always adds it when serving a call.

    ``empty`` is the parameter's value if the call's field is empty.
    """
    mapping = FieldMap((parameter,)) if isinstance(parameter, str) else parameter
    (name,), decode = mapping.parameters, mapping.decode
    return mapping._replace(
        decode=lambda argument: (decode and decode(argument)) or ((name, empty),),
        forwards=lambda call: name in call.query,
    )


# Validation


def checked(check: Callable[[Call], object]) -> FieldMap:
    """Returns a mapping that runs the handler's own validation before a request is forwarded.

    Validating locally preserves the HTTP status of an error, which an RPC error would lose.
    """

    def encode(call: Call) -> Fields:
        check(call)
        return {}

    return FieldMap(encode=encode)


def unsupported(field: str, error: str) -> FieldMap:
    """Returns a mapping that rejects a call with the message ``error`` if this string field is not empty."""
    get = getter(field, Argument.text)

    def decode(argument: Argument) -> tuple[()]:
        if get(argument):
            raise DecodeError(error)
        return ()

    return FieldMap(decode=decode)
