"""The JSON syntax of HCL 1. Like Consul's parser it is more lenient than JSON, and returns the same types as HCL.

Lists and objects may end with a comma, lists need none, strings may hold tabs and HCL's escapes (``"\\x41"``), and
numbers may begin or end with their decimal point.

Consul's parser also ends an object at a missing comma or at the end of the text, and silently drops the rest. That is
an error here, unless the caller passes ``drops`` to get Consul's result.
"""

import re
from contextlib import suppress
from typing import Any, NoReturn

from pyconsul.codec import go_json
from pyconsul.codec.hcl_values import HclBlocks, put_item
from pyconsul.errors import ConfigError

_blanks = re.compile(r"[ \t\r\n]*")
_plain = re.compile(r'[^"\\\n]*')
_word = re.compile(r"(?:true|false|null)(?![a-zA-Z0-9_])")
_number = re.compile(r"-?(?:(?:0|[1-9][0-9]*)(\.[0-9]*)?|(\.[0-9]+))([eE][-+]?[0-9]+)?(?![0-9a-zA-Z_.])")
_escape = re.compile(
    r'\\(?:([abfnrtv"/\\])|([0-3][0-7]{2})|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4})'
)
_surrogates = re.compile("[\ud800-\udfff]")

_ESCAPED = dict(zip('abfnrtv"/\\', '\a\b\f\n\r\t\v"/\\', strict=True))
_WORDS = {"true": True, "false": False, "null": None}
_STRING, _OTHER, _END = '"', "0", ""
"""The kinds of tokens other than punctuation. ``_OTHER`` covers numbers, booleans and null."""

_KEY = "looking for beginning of object key string"
_COLON = "after object key"
_VALUE = "looking for beginning of value"
_PAIR = "after object key:value pair"


def parse_hcl_json(text: str, *, drops: bool = False) -> dict[str, object]:
    """Parses an object in HCL's JSON syntax. Raises ConfigError with the position of a syntax error.

    With ``drops``, the input that Consul's parser silently drops, for example after a missing comma, is dropped here
    too instead of being an error.
    """
    parser = _Parser(text, drops)
    if parser.next(_VALUE) != "{":
        parser.fail(_VALUE)
    items = parser.items()
    if not drops and parser.next("after top-level value") != _END:
        parser.fail("after top-level value")
    return items


class _Closed(Exception):
    """A misplaced closing brace: Consul drops the current item and ends the object."""


class _Parser:
    def __init__(self, text: str, drops: bool) -> None:
        self._text = text
        self._drops = drops
        self._begin = 0  # start of the current token
        self._at = 0  # end of the current token
        self._value: Any = None
        self._depth = 0

    def fail(self, where: str, at: int = -1) -> NoReturn:
        """Reports an unexpected character at ``at``, by default at the current token, by raising ConfigError."""
        at = self._begin if at < 0 else at
        char = self._text[at : at + 1]
        if self._drops and char == "}" and at == self._begin:
            raise _Closed
        message = go_json.unexpected(char, where) if char else go_json.END
        raise ConfigError(go_json.with_position(message, at, self._text))

    def next(self, where: str) -> str:
        """Scans the next token and returns its kind. ``where``: the context for the error message."""
        text = self._text
        self._begin = begin = go_json.match_end(_blanks, text, self._at)
        char = text[begin : begin + 1]
        self._at = begin + 1
        if char == '"':
            self._string()
            return _STRING
        if char in "{}[],:":  # The empty string at the end of the text matches too, and is the kind _END.
            return char
        if found := _word.match(text, begin):
            self._value = _WORDS[found[0]]
        elif found := _number.match(text, begin):
            whole = not (found[1] or found[2] or found[3])
            self._value = int(found[0]) if whole and len(found[0]) < 20 else float(found[0])
        else:
            self.fail(where)
        self._at = found.end()
        return _OTHER

    def _string(self) -> None:
        text, at = self._text, self._at
        parts: list[str] = []
        while True:
            end = go_json.match_end(_plain, text, at)
            parts.append(text[at:end])
            if text[end : end + 1] == '"':
                break
            if text[end : end + 1] != "\\":
                self.fail("in string literal", end)
            found = _escape.match(text, end)
            if found is None:
                self.fail("in string escape code", end + 1)
            short, octal = found.groups()
            parts.append(_ESCAPED[short] if short else chr(int(octal, 8) if octal else int(found[0][2:], 16)))
            at = found.end()
        self._at = end + 1
        self._value = "".join(parts)
        if _surrogates.search(self._value):
            self._value = self._value.encode("utf-16", "surrogatepass").decode("utf-16", "replace")

    def items(self) -> dict[str, object]:
        """Parses the items of an object, after its opening brace."""
        items: dict[str, object] = {}
        with suppress(_Closed):
            self._fill(items)
        return items

    def _fill(self, items: dict[str, object]) -> None:
        kind = ","
        while kind == ",":
            names: list[str] = []
            while (kind := self.next(_COLON if names else _KEY)) == _STRING:
                names.append(self._value)
            if kind == ":" and names:
                kind = self.next(_VALUE)
                if kind == _END and self._drops:
                    break
                value = self._any(kind)
                for name in reversed(names[1:]):  # Extra names before the colon nest like the labels of a block.
                    value = HclBlocks([{name: value}])
                put_item(items, names[0], value)
                kind = self.next(_PAIR)
                if kind not in (",", "}") and not self._drops:
                    self.fail(_PAIR)
            elif not (kind == "}" and (not names or self._drops)) and not (kind == _END and self._drops):
                self.fail(_COLON if names else _KEY)

    def _any(self, kind: str) -> object:
        if kind in (_STRING, _OTHER):
            return self._value
        if kind not in ("{", "["):
            self.fail(_VALUE)
        self._depth += 1
        if self._depth > go_json.DEPTH_MAX:
            raise ConfigError(go_json.TOO_DEEP)
        value = HclBlocks([self.items()]) if kind == "{" else self._list()
        self._depth -= 1
        return value

    def _list(self) -> list[Any]:
        values: list[Any] = []
        while (kind := self.next(_VALUE)) != "]":
            if kind != ",":
                value = self._any(kind)
                values.append(value[0] if isinstance(value, HclBlocks) and kind == "{" else value)
        return HclBlocks(values) if values and all(isinstance(value, dict) for value in values) else values
