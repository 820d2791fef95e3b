"""Parses numbers, booleans and durations as Go does, with Go's error messages.

Clients and scripts see these messages (``strconv.Atoi: parsing "two": invalid syntax``), so they match exactly. Every
function raises ValueError. Imports next to nothing, because every command imports it.
"""

from pyconsul.codec.quote import quote

INT64_MAX = (1 << 63) - 1
UINT64_MAX = (1 << 64) - 1
WHOLE_MAX = 2**53
"""All integers up to this one are exact as floats."""

TRUE_WORDS = frozenset(("1", "t", "T", "TRUE", "true", "True"))
FALSE_WORDS = frozenset(("0", "f", "F", "FALSE", "false", "False"))

_BASES = {"x": 16, "X": 16, "o": 8, "O": 8, "b": 2, "B": 2}

UNITS_NS = {
    "ns": 1,
    "us": 1_000,
    "\u00b5s": 1_000,  # micro sign
    "\u03bcs": 1_000,  # Greek letter mu
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
}
"""Nanoseconds per unit of a duration."""
_DIGITS = "0123456789"


class RangeError(ValueError):
    """The text is a number, but out of range."""


def parse_bool(text: str) -> bool:
    """Parses a boolean as Go's ``strconv.ParseBool`` does."""
    if text in TRUE_WORDS:
        return True
    if text in FALSE_WORDS:
        return False
    raise ValueError(f"strconv.ParseBool: parsing {quote(text)}: invalid syntax")


def parse_int(text: str) -> int:
    """Parses a signed 64-bit decimal integer as Go's ``strconv.Atoi`` does."""
    digits = text[1:] if text[:1] in ("+", "-") else text
    if not digits or not _all_in(digits, _DIGITS):
        raise ValueError(f"strconv.Atoi: parsing {quote(text)}: invalid syntax")
    value = _bounded(digits, 10)
    limit = INT64_MAX + 1 if text[0] == "-" else INT64_MAX
    if value > limit:
        raise RangeError(f"strconv.Atoi: parsing {quote(text)}: value out of range")
    return -value if text[0] == "-" else value


def parse_uint(text: str) -> int:
    """Parses an unsigned 64-bit decimal integer as Go's ``strconv.ParseUint`` does."""
    if not text or not _all_in(text, _DIGITS):
        raise ValueError(f"strconv.ParseUint: parsing {quote(text)}: invalid syntax")
    value = _bounded(text, 10)
    if value > UINT64_MAX:
        raise RangeError(f"strconv.ParseUint: parsing {quote(text)}: value out of range")
    return value


def parse_int_literal(text: str, *, signed: bool) -> int:
    """Parses an integer literal as Go's ``strconv.ParseInt`` or ``ParseUint`` does with base 0.

    It accepts the prefixes ``0x``, ``0o`` and ``0b``, a leading ``0`` for octal, and ``_`` between digits.
    """
    function = "ParseInt" if signed else "ParseUint"
    sign = text[:1] if signed and text[:1] in ("+", "-") else ""
    digits = text[len(sign) :]
    base = 10
    prefixed = False
    if len(digits) > 1 and digits[0] == "0":
        prefixed = True
        base = _BASES.get(digits[1], 8)
        digits = digits[2:] if digits[1] in _BASES else digits[1:]
    # An underscore may stand between digits and after a prefix, nowhere else.
    parts = digits.split("_")
    if prefixed and len(parts) > 1 and parts[0] == "":
        parts = parts[1:]
    alphabet = "0123456789abcdef"[:base]
    if not all(parts) or not _all_in("".join(parts).lower(), alphabet):
        raise ValueError(f"strconv.{function}: parsing {quote(text)}: invalid syntax")
    value = _bounded("".join(parts), base)
    limit = UINT64_MAX if not signed else INT64_MAX + 1 if sign == "-" else INT64_MAX
    if value > limit:
        raise RangeError(f"strconv.{function}: parsing {quote(text)}: value out of range")
    return -value if sign == "-" else value


def parse_duration(text: str) -> int:
    """Parses a duration (``1h5m``, ``300ms``, ``-1.5h``) into nanoseconds, as Go's ``time.ParseDuration`` does."""
    unit = text[:6].lstrip(_DIGITS) + text[6:]
    if unit != text and unit in UNITS_NS:  # The usual form, such as 30s. Six digits are too few to overflow.
        return int(text[: -len(unit)]) * UNITS_NS[unit]
    rest = text[1:] if text[:1] in ("+", "-") else text
    if rest == "0":
        return 0
    if not rest:
        raise ValueError(_invalid(text))
    total, limit = 0, INT64_MAX + 1 if text[0] == "-" else INT64_MAX
    known: dict[bytes, int] = {}
    for term in _terms(rest):
        if (ns := known.get(term)) is None:
            if total > limit:
                break
            ns = known[term] = _term_ns(term.decode("utf-8", "surrogatepass"), text)
        total += ns
    if total > limit:
        raise RangeError(_invalid(text))
    return -total if text[0] == "-" else total


def _terms(duration: str) -> list[bytes]:
    """Splits a duration into its terms (``1h5m`` into ``1h`` and ``5m``), without a slow loop over its characters."""
    data = duration.encode("utf-8", "surrogatepass")
    if duration.lstrip(_DIGITS) in UNITS_NS:
        return [data]
    for last in filter(data.__contains__, b"hms"):
        for first in filter(data.__contains__, b".0123456789"):
            # 0xFF is a safe separator, because UTF-8 never contains this byte.
            data = data.replace(b"%c%c" % (last, first), b"%c\xff%c" % (last, first))
    return data.split(b"\xff")


def _term_ns(term: str, duration: str) -> int:
    """Converts one term such as ``1.5h`` to nanoseconds. ``duration`` is the whole text, for error messages."""
    whole, unit = _digits(term)
    fraction = ""
    if unit[:1] == ".":
        fraction, unit = _digits(unit[1:])
    if not whole and not fraction:
        raise ValueError(_invalid(duration))
    count = _bounded(whole, 10)
    if count > INT64_MAX + 1:
        raise RangeError(_invalid(duration))
    if unit not in UNITS_NS:
        for first in f".{_DIGITS}":
            unit = unit.partition(first)[0]
        problem = f"unknown unit {_quote_time(unit)}" if unit else "missing unit"
        raise ValueError(f"time: {problem} in duration {_quote_time(duration)}")
    # Go drops digits of a fraction that no longer matter; 18 are more than a nanosecond needs.
    fraction = fraction[:18]
    part: int = int(fraction) * UNITS_NS[unit] // 10 ** len(fraction) if fraction else 0
    return count * UNITS_NS[unit] + part


def _invalid(text: str) -> str:
    return f"time: invalid duration {_quote_time(text)}"


def _quote_time(text: str) -> str:
    """Quotes as Go's time package does: anything but printable ASCII is written as ``\\x`` and its UTF-8 bytes."""
    data = text.replace("\\", "\\\\").replace('"', '\\"').encode(errors="replace")
    for control in range(ord(" ")):
        data = data.replace(b"%c" % control, b"\\x%02x" % control)
    return '"' + data.decode("latin-1").encode("ascii", "backslashreplace").decode() + '"'


def _digits(text: str) -> tuple[str, str]:
    rest = text.lstrip(_DIGITS)
    return text.removesuffix(rest), rest


def _all_in(text: str, alphabet: str) -> bool:
    return not text.lstrip(alphabet)


def _bounded(digits: str, base: int) -> int:
    """Converts digits to an integer, but returns 2**64 if there are too many digits for any 64-bit number.

    This avoids the quadratic time that ``int`` needs for very long input.
    """
    digits = digits.lstrip("0")
    if len(digits) > 64:
        return UINT64_MAX + 1
    return int(digits, base) if digits else 0
