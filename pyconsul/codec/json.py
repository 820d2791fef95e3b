"""JSON as Consul encodes and decodes it.

Encoding: compact UTF-8 in which ``<``, ``>``, ``&``, U+2028 and U+2029 are escaped, so that a browser never takes a
response for markup; or indented by four spaces with a final line feed. Decoding: only the first value of a body is
read, field names are case-insensitive, and invalid UTF-8 becomes U+FFFD.
"""

import json as _json
import re
from collections.abc import Sequence
from typing import Any

import msgspec

from pyconsul.codec import go_json
from pyconsul.codec.go_numbers import UINT64_MAX
from pyconsul.codec.utf8 import to_text, valid_text
from pyconsul.errors import DecodeError

VALUES_MAX = 20_000
"""The most JSON values that a body may have.

As Python objects, the values cost a hundred times the body's size, in memory and time.
"""
STRINGS_MAX = 2 * VALUES_MAX + 2
"""The number of keys and strings at which a body certainly exceeds ``VALUES_MAX``, so that scanning can stop."""

LESS, GREATER, AMPERSAND = b"<>&"
"""The markup characters as ints: ``int in bytes`` is ten times as fast as ``bytes in bytes`` (codec/percent.py)."""

_MARKUP = (
    (b"<", b"\\u003c"),
    (b">", b"\\u003e"),
    (b"&", b"\\u0026"),
    (b"\xe2\x80\xa8", b"\\u2028"),
    (b"\xe2\x80\xa9", b"\\u2029"),
)
_encoder = msgspec.json.Encoder()
_encode = _encoder.encode

raw_items = msgspec.json.Decoder(list[msgspec.Raw]).decode
"""Splits a list that an agent has encoded into its items, which stay encoded. Raises ``msgspec.DecodeError``."""


def encode(value: object) -> bytes:
    """Encodes a value as compact JSON, escaping markup characters as Go does. Dicts keep their order."""
    data = _encode(value)
    return _escaped(data) if LESS in data or GREATER in data or AMPERSAND in data or 0xE2 in data else data


def encode_each(values: Sequence[object]) -> list[bytes]:
    """Encodes each value as ``encode`` does, but faster. The values must contain no JSON that is already encoded."""
    return _escaped(_encoder.encode_lines(values)).split(b"\n")[:-1]


def _escaped(data: bytes) -> bytes:
    for letter, escaped in _MARKUP:
        if letter[0] in data:
            data = data.replace(letter, escaped)
    return data


def pretty(data: bytes) -> bytes:
    """Reformats compact JSON with an indent of four spaces and a final line feed."""
    return msgspec.json.format(data, indent=4) + b"\n"


class _InvalidNumber(ValueError):
    """A number that JSON does not allow."""


def _no_constant(name: str) -> Any:
    raise _InvalidNumber(go_json.constant(name))


def _last_wins(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Builds a JSON object in which the last of duplicate keys wins.

    The winner moves to the end, so that it also overrides earlier keys that differ from it only in case.
    """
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
    """Parses a JSON integer. One beyond 64 bits, which could not be stored, becomes a float, as in Go."""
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
    # This count is an upper bound, because it includes commas and brackets inside strings.
    if _count_values(text) > go_json.DEPTH_MAX:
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
    """Rejects JSON that is nested too deeply or has too many values, by raising DecodeError before it is decoded.

    ``bare`` is the JSON text with its strings removed.
    """
    too_many = _count_values(bare) > VALUES_MAX
    # A body with too many values is rejected anyway, so only its start is scanned for depth, to save time.
    if go_json.is_too_deep(bare[:VALUES_MAX] if too_many else bare):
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
