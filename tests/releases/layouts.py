"""Layouts: the bytes of everything that is stored, or sent to other agents, as versions wrote it.

``layouts/PART.txt`` has one line for each layout, a Python literal: the name, the number of the format (formats.py)
that began with it, an example with every field set, and what the fields of this example mean. Lines are added, never
changed: somebody has such data, or still sends it. A message's lines go once neither of the last two releases sends it.
"""

import ast
import os
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from pathlib import Path
from typing import Any
from zlib import crc32

import msgspec
from msgspec import inspect

ADD = "PYCONSUL_ADD_LAYOUTS"
"""If this variable is set, missing lines are added."""

FILE_FORMAT = "format"
"""A field that numbers the layouts of a file, and is the same in all of one layout."""

Encode = Callable[[Any], bytes]
Decode = Callable[[bytes, Any], Any]


class Layout(msgspec.Struct, frozen=True):
    """A line. ``fields``: the example with the names of its fields."""

    name: str
    format: int
    data: bytes
    fields: Any

    def line(self) -> str:
        return f"{(self.name, self.format, self.data, self.fields)!r}\n"


def path_of(part: str) -> Path:
    return Path(__file__).parent / "layouts" / f"{part}.txt"


def read(part: str) -> list[Layout]:
    path = path_of(part)
    return [Layout(*ast.literal_eval(line)) for line in path.read_text().splitlines()] if path.exists() else []


def check(
    part: str,
    kinds: Mapping[str, Any],
    format_: int,
    encode: Encode = msgspec.msgpack.encode,
    decode: Decode = lambda data, kind: msgspec.msgpack.decode(data, type=kind),
) -> None:
    """``kinds``: the types that are stored or sent today, by the names of their layouts.

    All layouts in the file must still be read, each value into the field that it was written from; whoever wrote them
    must be able to read what is written today; and today's must be among them.
    """
    layouts = read(part)
    for layout in layouts:
        assert layout.name in kinds, f"{layout.name} is gone, but format {layout.format} has it"
        value = decode(layout.data, kinds[layout.name])
        _compare(layout.fields, value, layout.name)
        assert _extends(decode(encode(value), Any), decode(layout.data, Any)), (
            f"{layout.name} is written in another way: format {layout.format} cannot read it"
        )
    known = {(layout.name, layout.data) for layout in layouts}
    new = [Layout(name, format_, encode(value), named(value)) for name, value in _examples(kinds)]
    missing = [layout for layout in new if (layout.name, layout.data) not in known]
    if missing and ADD in os.environ:
        with path_of(part).open("a") as file:
            file.writelines(layout.line() for layout in missing)
    else:
        names = ", ".join(layout.name for layout in missing)
        assert not missing, f"{path_of(part)} lacks the layout of {names}. To add it, run this test with {ADD}=1"


def check_json(part: str, kinds: Mapping[str, Any], format_: int) -> None:
    """As ``check``, for JSON."""
    check(part, kinds, format_, msgspec.json.encode, lambda data, kind: msgspec.json.decode(data, type=kind))


def _examples(kinds: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    for name, kind in kinds.items():
        yield name, example(kind, name)


def _extends(new: Any, old: Any) -> bool:
    """Whether a reader of ``old`` gets along with ``new``: there may be more at the end of arrays, and more names."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(key in new and _extends(new[key], value) for key, value in old.items())
    if isinstance(old, list) and isinstance(new, list):
        return len(new) >= len(old) and all(map(_extends, new, old, strict=False))
    return type(new) is type(old) and bool(new == old)


def _compare(fields: Any, value: Any, path: str) -> None:
    """Fails unless ``value`` has these fields, in this order if that is what tells them apart. New ones may follow."""
    if isinstance(value, msgspec.Struct):
        names = value.__struct_fields__
        if value.__struct_config__.array_like:
            assert tuple(fields) == names[: len(fields)], f"{path} has its fields in another order, or fewer"
        for name, each in fields.items():
            assert name in names, f"{path} has no field {name} any more"
            _compare(each, getattr(value, name), f"{path}.{name}")
    elif isinstance(fields, dict) and isinstance(value, dict):
        assert fields.keys() == value.keys(), path
        for key, each in fields.items():
            _compare(each, value[key], f"{path}[{key!r}]")
    elif isinstance(fields, list) and isinstance(value, list | tuple):
        assert len(fields) == len(value), path
        for number, each in enumerate(fields):
            _compare(each, value[number], f"{path}[{number}]")
    else:
        assert fields == named(value), path


def named(value: Any) -> Any:
    """A literal that shows a value with the names of its fields."""
    if isinstance(value, msgspec.Struct):
        return {name: named(getattr(value, name)) for name in value.__struct_fields__}
    if isinstance(value, dict):
        return {named(key): named(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [named(each) for each in value]
    return value.value if isinstance(value, Enum) else value


def example(kind: Any, name: str = "example") -> Any:
    """A value of a type with all fields set, as far as possible each to another value that is not its default."""
    return _example(inspect.type_info(kind), name, msgspec.NODEFAULT)


def _example(info: inspect.Type, name: str, default: Any) -> Any:
    match info:
        case inspect.StructType():
            fields = [each for each in info.fields if each.name != FILE_FORMAT]
            return info.cls(**{each.name: _example(each.type, each.name, each.default) for each in fields})
        case inspect.ListType():
            return [_example(each, name, default) for each in _members(info.item_type)]
        case inspect.VarTupleType():
            return tuple(_example(each, name, default) for each in _members(info.item_type))
        case inspect.TupleType():
            return tuple(_example(each, f"{name} {number}", default) for number, each in enumerate(info.item_types))
        case inspect.DictType():
            return {_example(info.key_type, f"key of {name}", default): _example(info.value_type, name, default)}
        case inspect.UnionType():
            return _example(_members(info)[0], name, default)
        case inspect.NoneType():
            return None
        case inspect.AnyType():
            return {name: [1, 0.5, True, None, "text", {"more": []}]}
        case inspect.BoolType():
            return default is not True
        case inspect.IntType():
            number = (info.ge or 0) + 1 + crc32(name.encode()) % 100
            return number if number != default else number + 1
        case inspect.FloatType():
            return 0.5 + crc32(name.encode()) % 100
        case inspect.BytesType():
            return name.encode() + b"\xff"
        case inspect.LiteralType():
            return next((value for value in info.values if value != default), default)
        case inspect.EnumType():
            return next((value for value in info.cls if value is not default), default)
        case inspect.StrType():
            return name
    raise NotImplementedError(f"an example of {info}")


def _members(info: inspect.Type) -> list[inspect.Type]:
    """What a value may be, except None."""
    members = info.types if isinstance(info, inspect.UnionType) else (info,)
    return [each for each in members if not isinstance(each, inspect.NoneType)]
