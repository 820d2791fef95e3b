"""Timestamps in RFC 3339 (``2023-08-01T12:00:00.5Z``) for JSON, and in Go's binary form for Consul's archives.

In memory they are nanoseconds since 1970.
"""

import re
from datetime import UTC, datetime, timedelta, timezone

import msgspec

from pyconsul.codec.duration import SECOND
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError

_EPOCH = datetime(1970, 1, 1)
"""The start of Unix time, without a time zone, so that formatting appends none."""
_ONE_SECOND = timedelta(seconds=1)
_PACKED_BYTES = 15
_YEAR_1_TO_1970_SECONDS = 62_135_596_800
_IN_UTC = b"\xff\xff"
_LAYOUT = "2006-01-02T15:04:05Z07:00"
_time = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9})\d*)?(?:Z|([+-])(\d\d):(\d\d))", re.ASCII)


def format_time(since_1970_ns: int) -> str:
    """Formats nanoseconds since 1970 as an RFC 3339 timestamp in UTC, without trailing zeros in the fraction."""
    seconds, fraction_ns = divmod(since_1970_ns, SECOND)
    text = msgspec.to_builtins(_EPOCH + _ONE_SECOND * seconds)  # several times as fast as `isoformat`
    return f"{text}.{str(fraction_ns).zfill(9).rstrip('0')}Z" if fraction_ns else f"{text}Z"


def parse_time(text: str) -> int:
    """Parses an RFC 3339 timestamp into nanoseconds since 1970. Raises DecodeError if it is invalid."""
    match = _time.fullmatch(text)
    try:
        if match is None:
            raise ValueError(text)
        moment, fraction, sign, hours, minutes = match.groups()
        offset = timedelta(hours=int(hours or 0), minutes=int(minutes or 0)) * (-1 if sign == "-" else 1)
        when = datetime.fromisoformat(moment).replace(tzinfo=timezone(offset))
    except ValueError:
        raise DecodeError(f"parsing time {quote(text)} as {quote(_LAYOUT)}: it is no such time") from None
    since_1970 = when - datetime.fromtimestamp(0, UTC)
    return (since_1970.days * 86400 + since_1970.seconds) * SECOND + int((fraction or "0").ljust(9, "0"))


def unpack_time(data: bytes | None) -> int:
    """Decodes Go's binary form of a time into nanoseconds since 1970.

    Returns 0 for a missing time. Raises DecodeError if the data is malformed.
    """
    if not data:
        return 0
    if len(data) != _PACKED_BYTES or data[0] != 1:
        raise DecodeError(f"unreadable time {data!r}")
    seconds, nanoseconds = int.from_bytes(data[1:9], "big"), int.from_bytes(data[9:13], "big")
    return max(0, (seconds - _YEAR_1_TO_1970_SECONDS) * SECOND + nanoseconds)


def pack_time(since_1970_ns: int) -> bytes | None:
    if not since_1970_ns:
        return None
    seconds, rest = divmod(since_1970_ns, SECOND)
    return b"\x01" + (seconds + _YEAR_1_TO_1970_SECONDS).to_bytes(8, "big") + rest.to_bytes(4, "big") + _IN_UTC
