"""JSON as Consul encodes and decodes it.

Encoding: compact UTF-8 in which ``<``, ``>``, ``&``, U+2028 and U+2029 are escaped, so that a browser never takes a
response for markup; or indented by four spaces with a final line feed. Decoding: only the first value of a body is
read, field names are case-insensitive, and invalid UTF-8 becomes U+FFFD.
"""

from __future__ import annotations

import json as _json
import re
from typing import Any

import msgspec

from pyconsul.codec import go_json
from pyconsul.codec.go_numbers import UINT64_MAX
from pyconsul.codec.utf8 import to_text, valid_text
from pyconsul.errors import DecodeError

VALUES_MAX = 20_000
"""A body with more values is rejected: as Python objects they cost a hundred times its size, in memory and time."""
STRINGS_MAX = 2 * VALUES_MAX + 2
"""A body with this many keys and strings has more than ``VALUES_MAX`` values."""

LESS, GREATER, AMPERSAND = b"<>&"
"""Searching bytes for an int is ten times as fast as searching for bytes (codec/percent.py)."""

_MARKUP = (
    (b"<", b"\\u003c"),
    (b">", b"\\u003e"),
    (b"&", b"\\u0026"),
    (b"\xe2\x80\xa8", b"\\u2028"),
    (b"\xe2\x80\xa9", b"\\u2029"),
)
_encode = msgspec.json.Encoder().encode

raw_items = msgspec.json.Decoder(list[msgspec.Raw]).decode
"""Splits a list that an agent has encoded into its items, which stay encoded. Raises ``msgspec.DecodeError``."""


def encode(value: object) -> bytes:
    """Compact JSON of dicts, lists, strings, numbers and None; fields in the order of the dict."""
    data = _encode(value)
    if LESS in data or GREATER in data or AMPERSAND in data or 0xE2 in data:
        for letter, escaped in _MARKUP:
            data = data.replace(letter, escaped)
    return data


def pretty(data: bytes) -> bytes:
    """The indented form of compact JSON."""
    return msgspec.json.format(data, indent=4) + b"\n"


class _InvalidNumber(ValueError):
    """A number that JSON does not allow."""


def _no_constant(name: str) -> Any:
    raise _InvalidNumber(go_json.constant(name))


def _last_wins(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Of duplicate keys the last wins. It moves to the end, so that it also wins over keys in another case."""
    found: dict[str, Any] = {}
    for name, value in pairs:
        found.pop(name, None)
        found[name] = value
    return found


def _finite(text: str) -> float:
    value = float(text)
    if value in (float("inf"), float("-inf")):
        raise _InvalidNumber(f"the number {text[:40]} is out of range")
    return value


def _parse_int(text: str) -> float:
    """An integer beyond 64 bits, which could not be stored, becomes a float, as in Go."""
    value = int(text)
    return value if -(2**63) <= value <= UINT64_MAX else _finite(text)


_decoder = _json.JSONDecoder(
    object_pairs_hook=_last_wins, parse_constant=_no_constant, parse_float=_finite, parse_int=_parse_int
)
_not_space = re.compile(r"[^ \t\n\r]").search


def decode(data: bytes) -> Any:
    """Decodes the first JSON value in the data.

    Raises DecodeError: ``EOF`` for empty input, ``unexpected EOF`` if it is truncated, else Go's message for the first
    error.
    """
    text = to_text(data)
    begin = _not_space(text)
    if begin is None:
        raise DecodeError("EOF")
    if _count_values(text) > go_json.DEPTH_MAX:  # an upper bound: includes the contents of strings
        _check_limits(go_json.without_strings(text, STRINGS_MAX))
    try:
        value, _ = _decoder.raw_decode(text, begin.start())
    except _json.JSONDecodeError as error:
        error.doc = data.decode("utf-8", "surrogateescape")  # the offending byte may be invalid UTF-8
        message = go_json.explain(error)
        raise DecodeError("unexpected EOF" if message == go_json.END else message) from error
    except _InvalidNumber as error:
        raise DecodeError(str(error)) from error
    except ValueError as error:  # a number with more digits than Python converts
        raise DecodeError(f"invalid JSON: {error}") from error
    if "\\u" in text:
        value = _without_surrogates(value)
    return value


def _check_limits(bare: str) -> None:
    """Raises DecodeError for too deep nesting or too many values, before decoding. ``bare``: without strings."""
    too_many = _count_values(bare) > VALUES_MAX
    if go_json.is_too_deep(bare[:VALUES_MAX] if too_many else bare):  # a full scan would take long
        raise DecodeError(go_json.TOO_DEEP)
    if too_many:
        raise DecodeError(f"json: more than {VALUES_MAX} values")


def _count_values(text: str) -> int:
    return text.count(",") + text.count("[") + text.count("{")


def _without_surrogates(value: Any) -> Any:
    if isinstance(value, str):
        return valid_text(value)
    if isinstance(value, list):
        return [_without_surrogates(item) for item in value]
    if isinstance(value, dict):
        return {_without_surrogates(name): _without_surrogates(item) for name, item in value.items()}
    return value
