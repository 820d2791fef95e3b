"""The content hash that Consul uses to detect changes: FNV-1, combined as the Go library ``hashstructure`` does.

Order matters in lists, but not in maps or among the fields of a struct. A struct is described by one hasher per field;
a missing value hashes as the zero value.
"""

import struct
from collections.abc import Callable
from typing import Any

Hasher = Callable[[Any], int]

_START, _PRIME, _MASK = 0xCBF29CE484222325, 0x100000001B3, 2**64 - 1


def fnv(data: bytes) -> int:
    """Returns the 64-bit FNV-1 hash of the data."""
    found = _START
    for byte in data:
        found = (found * _PRIME & _MASK) ^ byte
    return found


def _combine(first: int, second: int) -> int:
    return fnv(struct.pack("<QQ", first, second))


def text(value: str | None) -> int:
    return fnv((value or "").encode("utf-8", "surrogatepass"))


def integer(value: int | None) -> int:
    return fnv(struct.pack("<q", value or 0))


def flag(value: bool | None) -> int:
    return fnv(b"\1" if value else b"\0")


def anything(value: Any) -> int:
    """Hashes a JSON value as Go decodes it into ``interface{}``: all numbers are floats."""
    if isinstance(value, dict):
        return map_of(anything)(value)
    if isinstance(value, list):
        return list_of(anything)(value)
    if isinstance(value, bool):
        return flag(value)
    if isinstance(value, (int, float)):
        return fnv(struct.pack("<d", value))
    return integer(0) if value is None else text(value)


def list_of(item: Hasher) -> Hasher:
    def hashed(value: list[Any] | None) -> int:
        found = 0
        for each in value or ():
            found = _combine(found, item(each))
        return found

    return hashed


def map_of(item: Hasher) -> Hasher:
    def hashed(value: dict[str, Any] | None) -> int:
        found = 0
        for name, each in (value or {}).items():
            found ^= _combine(text(name), item(each))
        return found

    return hashed


def structure(type_name: str, **fields: Hasher) -> Hasher:
    """Returns the hasher of a Go struct. ``fields`` has a hasher for each field, by its name in both JSON and Go."""
    beginning, names = text(type_name), {name: text(name) for name in fields}

    def hashed(value: dict[str, Any] | None) -> int:
        found, given = beginning, value or {}
        for name, item in fields.items():
            found ^= _combine(names[name], item(given.get(name)))
        return found

    return hashed


def pointer(target: Hasher) -> Hasher:
    """Returns the hasher of a Go pointer, which may be nil, to a value that ``target`` hashes."""
    return lambda value: integer(0) if value is None else target(value)
