"""Decodes untrusted bytes. As in Go's JSON, each byte of invalid UTF-8 becomes one U+FFFD.

Libraries and MessagePack return such bytes as surrogates in a ``str``, which cannot be stored or encoded as JSON.
"""

from __future__ import annotations

import re

_BAD_BYTES = [chr(0xDC00 + byte) for byte in range(0x80, 0x100)]
"""What ``surrogateescape`` makes of bytes that are not UTF-8."""
_surrogates = re.compile("[\ud800-\udfff]+")


def to_text(data: bytes) -> str:
    """Decodes UTF-8, and never fails."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        text = data.decode("utf-8", "surrogateescape")
    for letter in _BAD_BYTES:  # each pass is fast, whatever the text; a callback for each bad byte is not
        text = text.replace(letter, "\ufffd")
    return text


def valid_text(text: str) -> str:
    """The text with U+FFFD in place of each surrogate."""
    return text if text.isascii() else _surrogates.sub(lambda run: "\ufffd" * len(run[0]), text)
