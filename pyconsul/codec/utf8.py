"""Decodes untrusted bytes. As in Go's JSON, each byte of invalid UTF-8 becomes one U+FFFD.

Libraries and MessagePack return such bytes as surrogates in a ``str``, which cannot be stored or encoded as JSON.
"""

import re
from collections.abc import Sequence

_BAD_BYTES = [chr(0xDC00 + byte) for byte in range(0x80, 0x100)]
"""The surrogates by which ``surrogateescape`` represents bytes that are not valid UTF-8."""
_surrogates = re.compile("[\ud800-\udfff]+")


def to_text(data: bytes) -> str:
    """Decodes UTF-8, replacing each invalid byte with U+FFFD, so that it never fails."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        text = data.decode("utf-8", "surrogateescape")
    # One `replace` per byte value is fast for any input, unlike an error handler that runs for each invalid byte.
    for letter in _BAD_BYTES:
        text = text.replace(letter, "\ufffd")
    return text


def to_texts(items: Sequence[bytes]) -> list[str]:
    """Decodes each item like ``to_text``, but faster if all are valid."""
    try:
        return list(map(bytes.decode, items))
    except UnicodeDecodeError:
        return list(map(to_text, items))


def valid_text(text: str) -> str:
    """Returns the text with U+FFFD in place of each surrogate."""
    return text if text.isascii() else _surrogates.sub(lambda run: "\ufffd" * len(run[0]), text)
