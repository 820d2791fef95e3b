"""Parses command-line flags as Go's ``flag`` package does. Help texts are generated from the same declarations.

``-name``, ``--name``, ``-name=value`` and ``-name value`` are equivalent; a boolean takes its value only after ``=``;
parsing ends at the first word without a dash, at a lone ``-`` (an argument) and after ``--``. For a repeated flag the
last value wins; lists and maps accumulate. Error messages are Go's, because scripts see them.

Cheap to import on purpose (no ``re``, ``typing``, ``dataclasses``): every command imports it.
"""

lazy from collections.abc import Iterable, Iterator, Sequence
lazy from typing import NoReturn

from pyconsul.codec.go_numbers import RangeError, parse_bool, parse_duration, parse_int, parse_int_literal, parse_uint
from pyconsul.codec.quote import quote
from pyconsul.errors import ConfigError
lazy from pyconsul.codec.duration import format_duration

type FlagValue = str | bool | int | list[str] | dict[str, str] | None

STRING = "string"
BOOL = "bool"
INT = "int"
UINT = "uint"
DURATION = "duration"
"""The type of a flag that takes a duration such as ``5s``. The parsed value is in nanoseconds."""
STRINGS = "list"
"""The type of a repeatable string flag. The parsed value is a list, in the order given."""
PAIRS = "map"
"""The type of a repeatable flag that takes ``key=value``, or another separator. The parsed value is a dict."""


class FlagError(ConfigError):
    """A flag is unknown, lacks its value or has an invalid one. The message is the first line that Go prints."""


class UnknownFlagError(FlagError):
    def __init__(self, name: str) -> None:
        super().__init__(f"flag provided but not defined: -{name}")
        self.name = name


class FlagValueError(FlagError):
    """The error for a flag whose value is not a valid number or duration. ``type_`` is the type of the flag."""

    def __init__(self, name: str, type_: str, text: str, reason: str) -> None:
        super().__init__(f"invalid value {quote(text)} for flag -{name}: {reason}")
        self.name = name
        self.type = type_
        self.text = text


class HelpRequested(FlagError):
    """Raised for ``-h`` or ``-help`` if the command defines no flag of that name."""

    def __init__(self) -> None:
        super().__init__("flag: help requested")


class Flag:
    """The declaration of one command-line flag.

    An ``optional`` flag has the default None, which distinguishes "not given" from any value. Its error messages are
    those of Go's ``strconv`` rather than ``parse error``. ``separator`` stands between the key and value of a PAIRS
    flag. ``into`` makes this flag an alias of another of the same type, so that both share one value or list.
    """

    __slots__ = ("default", "help", "into", "name", "optional", "separator", "type", "value_name")

    def __init__(
        self,
        name: str,
        type: str,  # noqa: A002 - the natural word, and a keyword argument of a declaration
        help: str,  # noqa: A002
        default: FlagValue = None,
        *,
        optional: bool = False,
        separator: str = "=",
        value_name: str = "",
        into: str = "",
    ) -> None:
        self.name = name
        self.type = type
        self.help = help
        self.optional = optional
        self.separator = separator
        self.value_name = value_name or ("" if type == BOOL else "value" if type in (STRINGS, STRING) else type)
        self.into = into or name
        self.default = default if default is not None or optional else _ZERO[type]

    def __repr__(self) -> str:
        return f"Flag(-{self.name} {self.type})"

    def initial(self) -> FlagValue:
        """Returns the value that the flag has if it is not given. A default list or dict is copied."""
        if isinstance(self.default, list):
            return list(self.default)
        if isinstance(self.default, dict):
            return dict(self.default)
        return self.default

    def default_text(self) -> str:
        """Formats the default for the help text. Returns "" if there is none, or if it is the type's zero value."""
        if self.default is None or self.default == _ZERO[self.type]:
            return ""
        if self.type == DURATION and isinstance(self.default, int):
            return format_duration(self.default)
        if isinstance(self.default, bool):
            return "true"
        return str(self.default)


_ZERO: dict[str, FlagValue] = {STRING: "", BOOL: False, INT: 0, UINT: 0, DURATION: 0, STRINGS: [], PAIRS: {}}


class ParsedFlags:
    """A parsed command line: values by flag name (defaults filled in), which flags were given, and the arguments.

    ``names``: the flags as they were written; ``given``: the same with aliases resolved.
    """

    __slots__ = ("args", "given", "names", "values")

    def __init__(self, values: dict[str, FlagValue], given: set[str], names: set[str], args: list[str]) -> None:
        self.values = values
        self.given = given
        self.names = names
        self.args = args

    def string(self, name: str) -> str:
        value = self.values[name]
        return value if isinstance(value, str) else _wrong_type(name, value)

    def boolean(self, name: str) -> bool:
        value = self.values[name]
        return value if isinstance(value, bool) else _wrong_type(name, value)

    def integer(self, name: str) -> int:
        """Returns the value of an INT, UINT or DURATION flag. A duration is in nanoseconds."""
        value = self.values[name]
        return value if isinstance(value, int) and not isinstance(value, bool) else _wrong_type(name, value)

    def strings(self, name: str) -> list[str]:
        value = self.values[name]
        return value if isinstance(value, list) else _wrong_type(name, value)

    def pairs(self, name: str) -> dict[str, str]:
        value = self.values[name]
        return value if isinstance(value, dict) else _wrong_type(name, value)

    def optional(self, name: str) -> FlagValue:
        """Returns the value of a flag of any type, or None for an optional flag that was not given."""
        return self.values[name]


class FlagSet:
    """The flags of one command, in the order of declaration; a later declaration of a name replaces an earlier one."""

    __slots__ = ("_by_name",)

    def __init__(self, *groups: Flag | Iterable[Flag]) -> None:
        self._by_name: dict[str, Flag] = {}
        for group in groups:
            for flag in (group,) if isinstance(group, Flag) else group:
                self._by_name[flag.name] = flag

    def __iter__(self) -> Iterator[Flag]:
        return iter(self._by_name.values())

    def __len__(self) -> int:
        return len(self._by_name)

    def get(self, name: str) -> Flag | None:
        return self._by_name.get(name)

    def parse(self, words: Sequence[str], *, anywhere: bool = False) -> ParsedFlags:
        """Parses a command line into flag values and positional arguments.

        With ``anywhere``, flags may also follow arguments, which Go does not allow. Raises FlagError at the first
        invalid flag, without any partial result.
        """
        values: dict[str, FlagValue] = {flag.name: flag.initial() for flag in self}
        given: set[str] = set()
        names: set[str] = set()
        arguments: list[str] = []
        at = 0
        while at < len(words):
            word = words[at]
            if len(word) < 2 or word[0] != "-":
                if not anywhere:
                    break
                arguments.append(word)
                at += 1
                continue
            at += 1
            dashes = 2 if word[1] == "-" else 1
            if word == "--":
                break
            name, equals, text = word[dashes:].partition("=")
            if not name or name[0] == "-":
                raise FlagError(f"bad flag syntax: {word}")
            flag = self._by_name.get(name)
            if flag is None:
                if name in ("h", "help"):
                    raise HelpRequested
                raise UnknownFlagError(name)
            if flag.type == BOOL:
                values[flag.into] = _boolean(flag, text if equals else "true")
            else:
                if not equals:
                    if at == len(words):
                        raise FlagError(f"flag needs an argument: -{name}")
                    text = words[at]
                    at += 1
                values[flag.into] = _value(flag, text, values[flag.into] if flag.into in given else None)
            given.add(flag.into)
            names.add(name)
        return ParsedFlags(values, given, names, [*arguments, *words[at:]])


def _boolean(flag: Flag, text: str) -> bool:
    try:
        return parse_bool(text)
    except ValueError as error:
        reason = str(error) if flag.optional else "parse error"
        raise FlagError(f"invalid boolean value {quote(text)} for -{flag.name}: {reason}") from None


def _value(flag: Flag, text: str, earlier: FlagValue) -> FlagValue:
    """Parses the value of a non-boolean flag. ``earlier`` is what a list or map flag has collected so far."""
    if flag.type == STRING:
        return text
    if flag.type == STRINGS:
        return [*earlier, text] if isinstance(earlier, list) else [text]
    if flag.type == PAIRS:
        key, separator, value = text.partition(flag.separator)
        if not separator and flag.separator == "=":
            reason = f'Missing "=" value in argument: {text}'
            raise FlagError(f"invalid value {quote(text)} for flag -{flag.name}: {reason}")
        return {**earlier, key: value} if isinstance(earlier, dict) else {key: value}
    try:
        return _number(flag, text)
    except ValueError as error:
        if flag.optional:
            reason = str(error)
        elif isinstance(error, RangeError) and flag.type != DURATION:
            reason = "value out of range"
        else:
            reason = "parse error"
        raise FlagValueError(flag.name, flag.type, text, reason) from None


def _number(flag: Flag, text: str) -> int:
    if flag.type == DURATION:
        return parse_duration(text)
    if flag.optional:
        return parse_int(text) if flag.type == INT else parse_uint(text)
    return parse_int_literal(text, signed=flag.type == INT)


def _wrong_type(name: str, value: object) -> NoReturn:
    raise TypeError(f"flag -{name} holds {value!r}: asked for as another type")
