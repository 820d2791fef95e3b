"""Parses numbers and booleans in requests as Go's strconv does, and formats sizes for messages.

Invalid input raises DecodeError, a client error.
"""

from pyconsul.codec import go_numbers
from pyconsul.errors import DecodeError


def parse_uint(text: str) -> int:
    """Parses an unsigned 64-bit integer from ASCII digits. Raises DecodeError with strconv.ParseUint's message."""
    try:
        return go_numbers.parse_uint(text)
    except ValueError as error:
        raise DecodeError(str(error)) from None


def parse_bool(text: str) -> bool:
    """Parses any of Go's spellings of true and false. Raises DecodeError with strconv.ParseBool's message."""
    try:
        return go_numbers.parse_bool(text)
    except ValueError as error:
        raise DecodeError(str(error)) from None


def format_mib(size: int) -> str:
    """Formats a number of bytes for a message, as in "1,024.5 MiB"."""
    return f"{size / 2**20:,.1f} MiB"
