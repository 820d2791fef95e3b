"""Explains errors in invalid JSON with the messages of Go's scanner.

Python's decoder quickly finds the position; this module finds Go's message for it. It imports nothing slow, because the
command line uses it.
"""

import re
from itertools import accumulate
from json import JSONDecodeError

from pyconsul.codec.quote import quote
from pyconsul.codec.text import describe, line_and_column

END = "unexpected end of JSON input"
DEPTH_MAX = 200
"""The maximum nesting depth of JSON. Deeper input is rejected before it can exhaust the stack."""
TOO_DEEP = "exceeded max depth"

_WORDS = {"t": "true", "f": "false", "n": "null"}
_bracket = re.compile(r'"(?:[^"\\]++|\\.)*+"?|([\[{])|([\]}])', re.DOTALL)
_constant = re.compile(r'"(?:[^"\\]++|\\.)*+"?|(NaN|-?Infinity)', re.DOTALL)
_no_brackets = re.compile(r"[^\[\]{}]+")
_number = re.compile(r"-?[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_blanks = re.compile(r"[ \t\r\n]*")
_hex_digits = re.compile(r"[0-9a-fA-F]{0,4}")


def explain(error: JSONDecodeError) -> str:
    """Translates an error of Python's JSON decoder into Go's message, which is ``END`` for truncated input."""
    return _locate_error(error)[0]


def explain_with_position(error: JSONDecodeError) -> str:
    """Translates an error of Python's JSON decoder into Go's message, with the line and column on a second line."""
    return with_position(*_locate_error(error), error.doc)


def with_position(message: str, at: int, text: str) -> str:
    """Adds the position and a hint on a second line, so that the first line is exactly Go's message."""
    line, column = line_and_column(text, at).split(":")
    hint = _hint(message, text, at)
    return f"{message}\n\tat line {line}, column {column}{hint and f': {hint}'}"


def _hint(message: str, text: str, at: int) -> str:
    char = text[at : at + 1]
    if message.endswith(("key:value pair", "array element")) and char in ('"', "{", "["):
        return "a comma is missing before it"
    if char in ("}", "]") and text[:at].rstrip().endswith(","):
        return "take away the comma before it"
    if not text.strip():
        return "there is nothing in it"
    if char in ("/", "#"):
        return "JSON has no comments"
    if char == "'":
        return "texts stand in double quotes"
    return describe(char) if char and char not in "\n\t" and not " " <= char <= "~" else ""


def _locate_error(error: JSONDecodeError) -> tuple[str, int]:
    """Returns the message and the offset that Go would report for an error of Python's JSON decoder."""
    text, at, what = error.doc, error.pos, error.msg
    if what.startswith("Unterminated string"):
        return END, len(text)
    if what.startswith("Invalid control character"):
        return _error_at(text, at, "in string literal")
    if what.startswith("Invalid \\escape"):
        return _error_at(text, at + 1, "in string escape code")
    if what.startswith("Invalid \\uXXXX"):
        begin = text.index("u", at - 1) + 1
        return _error_at(text, match_end(_hex_digits, text, begin), "in \\u hexadecimal character escape")
    if what.startswith("Illegal trailing comma"):  # Python points at the comma, and Go at what follows it.
        at = match_end(_blanks, text, at + 1)
        what = "Expecting property name" if what.endswith("object") else "Expecting value"
    if what.startswith("Expecting property name"):
        return _error_at(text, at, "looking for beginning of object key string")
    if what.startswith("Expecting ':'"):
        return _error_at(text, at, "after object key")
    if what.startswith(("Expecting value", "Unexpected UTF-8 BOM")):
        return _no_value(text, at)
    return _after_value(text, at, "after top-level value" if what.startswith("Extra data") else "")


def _no_value(text: str, at: int) -> tuple[str, int]:
    begin = text[at : at + 1]
    if begin == "-":
        return _error_at(text, at + 1, "in numeric literal")
    word = _WORDS.get(begin, "")
    for letter in word:
        if text[at : at + 1] != letter:
            return _error_at(text, at, f"in literal {word} (expecting '{letter}')")
        at += 1
    return _error_at(text, at, "looking for beginning of value")


def _after_value(text: str, at: int, where: str) -> tuple[str, int]:
    """Returns Go's message and offset for an unexpected character after a JSON value.

    In a malformed number such as ``1.x``, Python stops after the longest valid number, while Go reports the invalid
    character within the number.
    """
    number = _number_before(text, at)
    if number is not None and text[at : at + 1] == "." and not (number[1] or number[2]):
        return _error_at(text, at + 1, "after decimal point in numeric literal")
    if number is not None and text[at : at + 1] in ("e", "E") and not number[2]:
        at += 2 if text[at + 1 : at + 2] in ("+", "-") else 1
        return _error_at(text, at, "in exponent of numeric literal")
    return _error_at(text, at, where or f"after {_innermost(text, at)}")


def _number_before(text: str, at: int) -> re.Match[str] | None:
    return _number.fullmatch(text, len(text[:at].rstrip("+-.0123456789eE")), at)


def _innermost(text: str, at: int) -> str:
    """Returns Go's term for an item of the innermost object or array that is open at offset ``at``."""
    opened: list[str] = []
    for found in _bracket.finditer(text, 0, at):
        if found[1]:
            opened.append(found[1])
        elif found[2]:
            opened.pop()
    return "object key:value pair" if opened[-1] == "{" else "array element"


def match_end(pattern: re.Pattern[str], text: str, at: int) -> int:
    """Returns the offset at which the pattern's match from ``at`` ends, or ``at`` if the pattern does not match."""
    found = pattern.match(text, at)
    return at if found is None else found.end()


def _error_at(text: str, at: int, where: str) -> tuple[str, int]:
    if at >= len(text):
        return END, len(text)
    return unexpected(text[at], where), at


def unexpected(char: str, where: str) -> str:
    """Returns Go's message for an unexpected character in JSON."""
    # Go scans bytes, so its message shows only the first byte of a multi-byte character.
    letter = chr(char.encode("utf-8", "surrogateescape")[0])
    shown = {"'": "\\'", '"': '"'}.get(letter) or quote(letter)[1:-1]
    return f"invalid character '{shown}' {where}"


def constant_with_position(name: str, text: str) -> str:
    """Returns Go's error message for ``NaN`` or ``Infinity``, with the position of its first occurrence in ``text``."""
    at = next(found.start(1) for found in _constant.finditer(text) if found[1] == name)
    return with_position(constant(name), at, text)


def constant(name: str) -> str:
    """Returns Go's error message for ``NaN``, ``Infinity`` or ``-Infinity``, which Python accepts as numbers."""
    return f"invalid character '{name.lstrip('-')[0]}' " + (
        "in numeric literal" if name.startswith("-") else "looking for beginning of value"
    )


def without_strings(text: str, strings_max: int = -1) -> str:
    """Removes the strings from JSON text in linear time, leaving brackets, commas, colons, numbers and literals.

    If ``strings_max`` is given, at most that many strings are removed.
    """
    return "".join(text.replace(r"\\", "").replace(r"\"", "").split('"', 2 * strings_max)[::2])


_LEVELS = {"[": 1, "{": 1, "]": -1, "}": -1}


def is_too_deep(text: str) -> bool:
    """Returns whether the JSON text nests lists and objects deeper than DEPTH_MAX.

    The check takes linear time, and has a fast path for text with few brackets.
    """
    if text.count("[") + text.count("{") <= DEPTH_MAX:
        return False
    brackets = _no_brackets.sub("", without_strings(text))
    return max(accumulate(map(_LEVELS.__getitem__, brackets)), default=0) > DEPTH_MAX
