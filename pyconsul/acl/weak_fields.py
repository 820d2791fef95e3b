"""Field types that coerce their values, for the ``Config`` of auth methods, which Consul decodes with weak typing.

Terraform, Helm and converters from HCL send a single item in place of a list, numbers in place of strings, and lists of
objects in place of maps.
"""

from contextlib import suppress
from decimal import Decimal
from typing import Any

from pyconsul.codec.fields import NANOSECONDS, TEXT, TEXT_MAP, TEXTS, an_object
from pyconsul.codec.go_numbers import parse_int_literal


def _text(value: Any) -> Any:
    """Converts a number or a boolean to a string. Returns other values unchanged, for the strict decoder to check."""
    if isinstance(value, int):
        return str(int(value))
    return f"{Decimal(repr(value)).normalize():f}" if isinstance(value, float) else value


def _texts(value: Any) -> Any:
    items = value if isinstance(value, list) else [] if value == {} else [value]
    return TEXTS.read([_text(item) for item in items])


def _text_map(value: Any) -> Any:
    merged: dict[str, Any] = {}
    for part in value if isinstance(value, list) else [value]:
        merged |= an_object(part, "map[string]string")
    return TEXT_MAP.read({name: _text(item) for name, item in merged.items()})


def _nanoseconds(value: Any) -> Any:
    if isinstance(value, str):
        with suppress(ValueError):  # A duration with a unit, such as "5s", is parsed below.
            return parse_int_literal(value or "0", signed=True)
    return NANOSECONDS.read(int(value) if isinstance(value, bool) else value)


WEAK_TEXT = TEXT._replace(read=lambda value: TEXT.read(_text(value)))
WEAK_TEXTS = TEXTS._replace(read=_texts)
WEAK_TEXT_MAP = TEXT_MAP._replace(read=_text_map)
WEAK_NANOSECONDS = NANOSECONDS._replace(read=_nanoseconds)
