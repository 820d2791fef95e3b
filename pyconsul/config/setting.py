"""Declares configuration keys as fields of structs, and reads these declarations.

A field made by ``setting`` is a configuration key. Its type, default, flag and documentation are declared there only,
and ``values`` fills it.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.config.schema import (
    ANY,
    BOOL,
    DURATION,
    DURATIONS,
    FLOAT,
    IGNORED,
    INT,
    MAP,
    SERVED,
    STRING,
    STRINGS,
    Key,
    Value,
)

_KINDS = {
    str: STRING,
    bool: BOOL,
    int: INT,
    float: FLOAT,
    tuple[str, ...]: STRINGS,
    Mapping[str, str]: MAP,
    Mapping[str, float]: DURATIONS,
    Mapping[str, Any]: ANY,
}
_UNSET: dict[str, object] = {
    STRING: "", BOOL: False, INT: 0, FLOAT: 0.0, DURATION: 0.0, STRINGS: (), MAP: {}, DURATIONS: {}, ANY: {},
}  # fmt: skip
"""The value of a field when its key is not set and has no default."""


def setting(
    name: str, default: Value | None = None, help: str = "", *, flag: str = "", unserved: str = "", live: bool = False  # noqa: A002
) -> Any:  # fmt: skip
    """Declares a struct field that holds the value of the configuration key with the dotted path ``name``.

    ``flag`` names the key's command-line flag. With ``live``, a reload applies changes to the key. ``unserved`` marks a
    key that has no effect, although its value is shown or validated, and gives the reason.
    """
    return Key(name, "", default, help, flag, IGNORED if unserved else SERVED, reason=unserved, live=live)


def computed(source: str, default: object = None) -> Any:
    """Declares a struct field that is computed from the key, or the block of keys, with the dotted path ``source``.

    A reload applies the field if it applies those keys.
    """
    return _Computed(source, default)


class _Computed(msgspec.Struct, frozen=True):
    source: str
    default: object


def _declared[T](section: type[msgspec.Struct], kind: type[T]) -> dict[str, T]:
    """Returns the declarations of one kind, which are stored as the defaults of their fields, by field name."""
    names, defaults = section.__struct_fields__, section.__struct_defaults__
    fields = zip(names[len(names) - len(defaults) :], defaults, strict=True)
    return {name: default for name, default in fields if isinstance(default, kind)}


def keys_of(section: type[msgspec.Struct]) -> dict[str, Key]:
    """Returns the configuration key of each field that the section declares with ``setting``, by field name."""
    found = {}
    for name, key in _declared(section, Key).items():
        kind = DURATION if name.endswith("_seconds") else _KINDS[section.__annotations__[name]]
        found[name] = msgspec.structs.replace(key, kind=kind)
    return found


def sources_of(section: type[msgspec.Struct]) -> dict[str, str]:
    """Returns the dotted path of the key or block that each declared field of the section comes from, by field name."""
    keys = {name: key.name for name, key in _declared(section, Key).items()}
    return keys | {name: field.source for name, field in _declared(section, _Computed).items()}


def default[Section: msgspec.Struct](section: type[Section], **given: object) -> Section:
    """Creates a configuration section with the ``given`` field values, and defaults for all other settings."""
    for name, key in keys_of(section).items():
        if name not in given:
            given[name] = _typed(key)
    return section(**{name: field.default for name, field in _declared(section, _Computed).items()} | given)


def _typed(key: Key) -> object:
    if key.default is None:
        return _UNSET[key.kind]
    return parse_duration(str(key.default)) / SECOND if key.kind == DURATION else key.default


def matching_fields(receiver: type[msgspec.Struct], *sections: msgspec.Struct) -> dict[str, Any]:
    """Returns the values of the sections' fields that the struct ``receiver`` also has, by field name.

    The result serves as keyword arguments for a component's own settings struct.
    """
    wanted = receiver.__struct_fields__
    return {name: getattr(each, name) for each in sections for name in each.__struct_fields__ if name in wanted}
