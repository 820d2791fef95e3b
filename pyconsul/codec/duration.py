"""Converts between Go-style durations (``1m30s``) and nanoseconds. docs/reference/http/conventions.md, "Durations"."""

from pyconsul.codec import go_numbers
from pyconsul.errors import DecodeError

MICROSECOND = 1_000
MILLISECOND = 1_000_000
SECOND = 1_000_000_000
MINUTE = 60 * SECOND
HOUR = 60 * MINUTE


def parse_duration(text: str) -> int:
    """Parses a duration such as ``1m30s`` into nanoseconds. Raises DecodeError with Go's message if it is invalid."""
    try:
        return go_numbers.parse_duration(text)
    except ValueError as error:
        raise DecodeError(str(error)) from None


def format_duration(duration_ns: int) -> str:
    """Formats nanoseconds as Go prints a duration: ``1h0m0s``, ``1.5s``, ``250ms``, ``0s``."""
    if duration_ns == 0:
        return "0s"
    sign, left = ("-", -duration_ns) if duration_ns < 0 else ("", duration_ns)
    if left < SECOND:
        for unit, factor in (("ms", MILLISECOND), ("µs", MICROSECOND), ("ns", 1)):
            if left >= factor:
                return sign + _decimal(left, factor) + unit
    minutes, seconds_ns = divmod(left, MINUTE)
    text = _decimal(seconds_ns, SECOND) + "s"
    if minutes:
        hours, minutes = divmod(minutes, 60)
        text = f"{minutes}m{text}"
        if hours:
            text = f"{hours}h{text}"
    return sign + text


def format_seconds(seconds: float) -> str:
    return format_duration(int(seconds * SECOND))


def _decimal(value: int, factor: int) -> str:
    whole, rest = divmod(value, factor)
    if not rest:
        return str(whole)
    return f"{whole}.{str(rest).rjust(len(str(factor)) - 1, '0').rstrip('0')}"
