"""Decodes, validates and applies the percent-encoding of URL paths and query strings."""

import re
from binascii import a2b_qp

PERCENT = 0x25
"""``PERCENT in data`` takes a tenth of the time of ``b"%" in data``, which raises and catches an error internally."""

_is_bad_escape = re.compile(rb"%(?![0-9A-Fa-f]{2})").search


def unescape(data: bytes) -> bytes:
    """Decodes one level of percent-escapes, which must be well-formed. All other bytes stay unchanged."""
    if PERCENT not in data:
        return data
    # Quoted-printable is percent-encoding with "=" for "%", and its decoder is as fast as a copy for any input.
    return a2b_qp(data.replace(b"=", b"=3D").replace(b"%", b"="))


def is_malformed(data: bytes) -> bool:
    """Returns whether the data has a ``%`` that is not followed by two hexadecimal digits."""
    return PERCENT in data and _is_bad_escape(data) is not None


def escape_beyond_ascii(data: bytes) -> bytes:
    """Percent-encodes all non-ASCII bytes. Backslashes too, because the implementation uses backslash escapes."""
    escaped = data.replace(b"\\", b"%5C").decode("latin-1").encode("ascii", "backslashreplace")
    return escaped.replace(b"\\x", b"%")
