"""Decodes standard, padded base64 as Go does, including Go's error message with the offset of the first error."""

import binascii

from pyconsul.errors import DecodeError

_ALPHABET = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"


def decode_base64(text: str) -> bytes:
    """Decodes base64, skipping line feeds and carriage returns. Raises DecodeError with Go's message if invalid."""
    data = text.encode("utf-8", "surrogatepass")
    try:
        stripped = data.translate(None, b"\r\n")
        return binascii.a2b_base64(stripped, strict_mode=True) if stripped else b""
    except binascii.Error as error:
        raise DecodeError(f"illegal base64 data at input byte {_error_offset(data)}") from error


def _error_offset(data: bytes) -> int:
    """Returns the offset at which Go reports an error in invalid base64.

    The error is an invalid byte, a misplaced ``=``, data after the padding, or a truncated group.
    """
    rest = data.lstrip(_ALPHABET + b"\r\n")
    in_group = len(data.removesuffix(rest).translate(None, b"\r\n")) % 4
    if not rest:
        return len(data) - in_group
    if rest.startswith(b"=") and in_group >= 2:
        rest = rest[1:].lstrip(b"\r\n")
        if in_group == 2 and rest:
            if not rest.startswith(b"="):
                return len(data) - len(rest) - 1
            rest = rest[1:].lstrip(b"\r\n")
    return len(data) - len(rest)
