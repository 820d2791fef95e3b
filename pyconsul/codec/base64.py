"""Standard base64 with padding, decoded as Go does, with the offset of the first error."""

from __future__ import annotations

import binascii

from pyconsul.errors import DecodeError

_ALPHABET = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/")
_PAD = ord("=")


def decode_base64(text: str) -> bytes:
    """Skips line feeds and carriage returns. Raises DecodeError with Go's message."""
    data = text.encode("utf-8", "surrogatepass")
    try:
        stripped = data.translate(None, b"\r\n")
        return binascii.a2b_base64(stripped, strict_mode=True) if stripped else b""
    except binascii.Error as error:
        raise DecodeError(f"illegal base64 data at input byte {_error_offset(data)}") from error


def _error_offset(data: bytes) -> int:
    """The offset that Go reports: an invalid byte, a misplaced ``=``, data after the padding, a truncated group."""
    in_group = 0
    for at, byte in enumerate(data):
        if byte in _ALPHABET:
            in_group = (in_group + 1) % 4
        elif byte == _PAD and in_group >= 2:
            return _padding_error_offset(data, at, in_group)
        elif byte not in b"\r\n":
            return at
    return len(data) - in_group


def _padding_error_offset(data: bytes, first: int, in_group: int) -> int:
    rest = [at for at in range(first + 1, len(data)) if data[at] not in b"\r\n"]
    if in_group == 2:
        if not rest:
            return len(data)
        if data[rest[0]] != _PAD:
            return rest[0] - 1
        del rest[0]
    return rest[0]
