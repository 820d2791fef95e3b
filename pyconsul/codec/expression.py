"""Parses filter expressions. docs/reference/http/conventions.md, "Filters".

White space is part of the grammar: words such as ``and`` need it on both sides, also next to a parenthesis.
"""

import re
from collections.abc import Callable
from typing import NamedTuple, Union

from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError, OverBudgetError

EXPRESSION_MAX = 16_384
DEPTH_MAX = 100

EQUAL, IN, MATCHES, EMPTY = "Equal", "In", "Matches", "Is Empty"
NEGATIONS = {EQUAL: "Not Equal", IN: "Not In", MATCHES: "Not Matches", EMPTY: "Is Not Empty"}

_S = r"[ \t\r\n]"
_space = re.compile(f"{_S}*").match
_and = re.compile(f"{_S}+and{_S}+").match
_or = re.compile(f"{_S}+or{_S}+").match
_not = re.compile(f"not{_S}+").match
_identifier = re.compile("[A-Za-z][A-Za-z0-9_]*").match
_number = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?").match
_after_number = re.compile(rf"{_S}|\)|$").match
_operator = re.compile(
    rf"{_S}*(?P<equal>==|!=){_S}*"
    rf"|{_S}+(?P<not>not{_S}+)?(?P<word>contains|matches|in){_S}+"
    rf"|{_S}+is{_S}+(?P<full>not{_S}+)?empty"
).match
_escape = re.compile(rb"\\(?:x([0-9A-Fa-f]{2})|u([0-9A-Fa-f]{4})|U([0-9A-Fa-f]{8})|([0-3][0-7]{2})|(.?))", re.DOTALL)
_ESCAPES = dict(zip(b'abfnrtv\\"', b'\a\b\f\n\r\t\v\\"', strict=True))


class Match(NamedTuple):
    """One comparison: ``Meta.rack != r1`` has the path Meta, rack, the operator EQUAL, and is negated."""

    path: tuple[str, ...]
    operator: str
    negated: bool
    value: str = ""

    @property
    def operator_name(self) -> str:
        return NEGATIONS[self.operator] if self.negated else self.operator


class Group(NamedTuple):
    """Several expressions joined by ``and`` if ``all`` is true, and by ``or`` otherwise."""

    all: bool
    parts: tuple[Expression, ...]


class Not(NamedTuple):
    part: Expression


Expression = Union[Match, Group, Not]  # noqa: UP007


def parse(text: str) -> Expression:
    """Parses a filter expression into a syntax tree. Raises DecodeError with the position of a syntax error."""
    if len(text) > EXPRESSION_MAX:
        raise OverBudgetError(f"the expression has {len(text)} characters, at most {EXPRESSION_MAX} are allowed")
    parser = _Parser(text)
    parser.skip_space()
    found = parser.disjunction(0)
    parser.skip_space()
    if parser.at < len(text):
        raise parser.error("no match found, expected: and, or, or the end")
    return found


class _Parser:
    """A recursive-descent parser for filter expressions. ``at`` is the current position in the text."""

    def __init__(self, text: str) -> None:
        self._text = text
        self.at = 0

    def error(self, what: str, rule: str = "", at: int | None = None) -> DecodeError:
        """Returns a syntax error that gives the line and column, counted from 1, and the offset in bytes."""
        before = self._text[: self.at if at is None else at]
        line, column = before.count("\n") + 1, len(before) - before.rfind("\n")
        offset = len(before.encode("utf-8", "surrogateescape"))
        return DecodeError(f"{line}:{column} ({offset}): " + (f'rule "{rule}": ' if rule else "") + what)

    def skip_space(self) -> None:
        self._take(_space)

    def _take(self, match: Callable[[str, int], re.Match[str] | None]) -> re.Match[str] | None:
        found = match(self._text, self.at)
        if found is not None:
            self.at = found.end()
        return found

    def disjunction(self, depth: int) -> Expression:
        parts = [self._conjunction(depth)]
        while self._take(_or):
            parts.append(self._conjunction(depth))
        return parts[0] if len(parts) == 1 else Group(False, tuple(parts))

    def _conjunction(self, depth: int) -> Expression:
        parts = [self._negated(depth)]
        while self._take(_and):
            parts.append(self._negated(depth))
        return parts[0] if len(parts) == 1 else Group(True, tuple(parts))

    def _negated(self, depth: int) -> Expression:
        negated = False
        while self._take(_not):
            negated = not negated
        found = self._in_parentheses(depth) if self._text.startswith("(", self.at) else self._match()
        return Not(found) if negated else found

    def _in_parentheses(self, depth: int) -> Expression:
        if depth == DEPTH_MAX:
            raise OverBudgetError(f"more than {DEPTH_MAX} parentheses inside of each other")
        self.at += 1
        self.skip_space()
        found = self.disjunction(depth + 1)
        self.skip_space()
        if not self._text.startswith(")", self.at):
            raise self.error("Unmatched parentheses", "grouping")
        self.at += 1
        return found

    def _match(self) -> Match:
        begin = self.at
        path = self._selector()
        value = ".".join(path) if path else self._literal()
        if value is None:
            raise self.error("no match found, expected: a selector, a value, not, or (")
        found = self._take(_operator)
        if found is None:
            raise self.error("no match found, expected: an operator")
        if found["word"] == "in":
            selector = self._selector()
            if not selector:
                raise self.error("Invalid selector", "match")
            return Match(selector, IN, bool(found["not"]), value)
        if not path:
            raise self.error("no match found, expected: a selector", at=begin)
        if found["equal"]:
            return Match(path, EQUAL, found["equal"] == "!=", self._value())
        if found["word"]:
            return Match(path, MATCHES if found["word"] == "matches" else IN, bool(found["not"]), self._value())
        return Match(path, EMPTY, bool(found["full"]))

    def _selector(self) -> tuple[str, ...]:
        """Parses a selector such as ``Meta.rack`` into its parts. Returns an empty tuple if none starts here."""
        found = self._take(_identifier)
        if found is None:
            return ()
        path = [found[0]]
        while True:
            if self._text.startswith("[", self.at):
                path.append(self._index())
                continue
            dot = self._text.startswith(".", self.at)
            found = _identifier(self._text, self.at + 1) if dot else None
            if found is None:
                return tuple(path)
            path.append(found[0])
            self.at = found.end()

    def _index(self) -> str:
        self.at += 1
        self.skip_space()
        key = self._string()
        if key is None:
            raise self.error("Invalid index", "index")
        self.skip_space()
        if not self._text.startswith("]", self.at):
            raise self.error("Unclosed index expression", "index")
        self.at += 1
        return key

    def _value(self) -> str:
        path = self._selector()
        value = ".".join(path) if path else self._literal()
        if value is None:
            raise self.error("no match found, expected: a value")
        return value

    def _literal(self) -> str | None:
        found = self._take(_number)
        if found is None:
            return self._string()
        if not _after_number(self._text, self.at):
            raise self.error("Invalid number literal", "number")
        return found[0]

    def _string(self) -> str | None:
        begin, quotes = self.at, self._text[self.at : self.at + 1]
        if not quotes or quotes not in '"`':
            return None
        end = self._text.find(quotes, begin + 1)
        if end < 0 or (quotes == '"' and "\n" in self._text[begin:end]):
            raise self.error("Unterminated string literal", "string", len(self._text))
        inner = self._text[begin + 1 : end]
        if quotes == '"' and "\\" in inner:
            try:
                inner = to_text(_escape.sub(_unescaped, inner.encode("utf-8", "surrogateescape")))
            except ValueError:
                raise self.error("invalid syntax", "string") from None
        self.at = end + 1
        return inner


def _unescaped(found: re.Match[bytes]) -> bytes:
    """Returns the bytes that a Go escape sequence stands for. Raises ValueError if the sequence is invalid."""
    byte, short, long, octal, letter = found.groups()
    if byte or octal:
        return bytes([int(byte, 16) if byte else int(octal, 8)])
    if short or long:
        return chr(int(short or long, 16)).encode()  # Encoding a surrogate raises UnicodeEncodeError, a ValueError.
    if letter not in (b"", None) and letter[0] in _ESCAPES:
        return bytes([_ESCAPES[letter[0]]])
    raise ValueError
