"""Declares configuration keys as fields of structs, and reads these declarations.

A field made by ``setting`` is a configuration key. Its type, default, flag and documentation are declared there only,
and ``values`` fills it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeVar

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

Section = TypeVar("Section", bound=msgspec.Struct)

_KINDS = {
    "str": STRING,
    "bool": BOOL,
    "int": INT,
    "float": FLOAT,
    "tuple[str, ...]": STRINGS,
    "Mapping[str, str]": MAP,
    "Mapping[str, float]": DURATIONS,
    "Mapping[str, Any]": ANY,
}
_UNSET: dict[str, object] = {
    STRING: "", BOOL: False, INT: 0, FLOAT: 0.0, DURATION: 0.0, STRINGS: (), MAP: {}, DURATIONS: {}, ANY: {},
}  # fmt: skip
"""The value of a field when its key is not set and has no default."""


def setting(
    name: str, default: Value | None = None, help: str = "", *, flag: str = "", unserved: str = "", live: bool = False  # noqa: A002
) -> Any:  # fmt: skip
    """A field with the value of the configuration key ``name`` (dotted).

    ``flag``: its command-line flag. ``live``: a reload applies it; all others need a restart.
    ``unserved``: why the key has no effect, although its value is shown or checked.
    """
    return _Setting(Key(name, "", default, help, flag, IGNORED if unserved else SERVED, reason=unserved), live)


class _Setting(msgspec.Struct, frozen=True):
    """Placeholder for the default of a field. ``Values.build`` always replaces it."""

    key: Key
    live: bool


def _settings(section: type[msgspec.Struct]) -> Iterator[tuple[str, _Setting]]:
    names, defaults = section.__struct_fields__, section.__struct_defaults__
    for name, default in zip(names[len(names) - len(defaults) :], defaults, strict=True):
        if isinstance(default, _Setting):
            yield name, default


def keys_of(section: type[msgspec.Struct]) -> dict[str, Key]:
    """The configuration keys of those fields that stand for one."""
    found = {}
    for name, given in _settings(section):
        # Without evaluation of annotations, they are the texts that stand in the class.
        kind = DURATION if name.endswith("_seconds") else _KINDS[section.__annotations__[name]]
        found[name] = msgspec.structs.replace(given.key, kind=kind)
    return found


def default(section: type[Section], **given: object) -> Section:
    """The settings of a section where nothing is configured but what is ``given``."""
    for name, key in keys_of(section).items():
        if name not in given:
            given[name] = _typed(key)
    return section(**given)


def _typed(key: Key) -> object:
    if key.default is None:
        return _UNSET[key.kind]
    return parse_duration(str(key.default)) / SECOND if key.kind == DURATION else key.default


def live_fields(section: type[msgspec.Struct]) -> set[str]:
    """The fields that a reload applies."""
    return {name for name, given in _settings(section) if given.live}


def matching_fields(receiver: type[msgspec.Struct], *sections: msgspec.Struct) -> dict[str, Any]:
    """The settings that a layer takes as they are: those that ``receiver`` has under the same name."""
    wanted = receiver.__struct_fields__
    return {name: getattr(each, name) for each in sections for name in each.__struct_fields__ if name in wanted}
