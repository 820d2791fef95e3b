"""Decodes hand-written text: configuration, ACL rules, tokens, lists, certificates.

Editors, PowerShell and other systems save the same text in many encodings. ``decode_text`` normalizes them, or rejects
the text with the position of the error. All such input goes through it:

- a file: ``pyconsul.system.text_files.read_text(path)``, which also names the file in its errors;
- a command-line argument, ``@file`` or ``-``: ``pyconsul_cli.inputs.read_text(context, argument, prefix)``;
- bytes that were read elsewhere, for example through ``storage.files``: ``decode_text(data)``.

KV values are not text: ``kv put @file`` stores the bytes of the file. This module imports nothing slow, because every
command that reads a token file imports it.
"""

from __future__ import annotations

from pyconsul.errors import ConfigError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

BOM = "\ufeff"
"""The byte order mark. Concatenated files have it in the middle, too."""
_ENCODINGS = (
    (b"\xef\xbb\xbf", "utf-8"),
    (b"\xff\xfe\0\0", "utf-32-le"),
    (b"\0\0\xfe\xff", "utf-32-be"),
    (b"\xff\xfe", "utf-16-le"),
    (b"\xfe\xff", "utf-16-be"),
)
"""The byte order marks that are recognised, each with the encoding that it indicates."""


def decode_text(data: bytes, mend: Callable[[str], str] | None = None) -> str:
    """Decodes a text file, normalizing line endings to LF and removing byte order marks at the start of lines.

    Raises ConfigError (``At 2:12: illegal UTF-8 encoding …``) if the data is neither UTF-8 nor recognisable as UTF-16
    or UTF-32. Before invalid UTF-8 is rejected, the callback ``mend`` gets the text, with surrogates for the invalid
    bytes, and may replace the bytes that do not matter.
    """
    encoding = _encoding(data)
    try:
        text = _normalized(data.decode(encoding))
    except UnicodeDecodeError as error:
        if mend is not None and encoding == "utf-8":
            return decode_text(
                mend(_normalized(data.decode(encoding, "surrogateescape"))).encode(encoding, "surrogateescape")
            )
        before = _normalized(data[: error.start].decode(encoding))
        name = encoding[:6].rstrip("-").upper()
        bad = f"illegal {name} encoding (byte 0x{data[error.start]:02x})"
        raise ConfigError(f"At {line_and_column(before, len(before))}: {bad}; save the text as UTF-8") from error
    null_at = text.find("\0")
    if null_at >= 0:
        # PowerShell's >> appends UTF-16 to any file.
        what = "unexpected null character (0x00)"
        raise ConfigError(
            f"At {line_and_column(text, null_at)}: {what}; is a part of the text UTF-16? Save all of it as UTF-8"
        )
    return text


def _encoding(data: bytes) -> str:
    for mark, encoding in _ENCODINGS:
        if data.startswith(mark):
            return encoding
    # Detect UTF-16 without a BOM: the input begins with an ASCII character, which UTF-16 pads with a null byte.
    if data and len(data) % 2 == 0 and (not data[0]) != (not data[1]):
        return "utf-16-le" if data[0] else "utf-16-be"
    return "utf-8"


def _normalized(text: str) -> str:
    text = text.removesuffix("\x1a")  # Windows appends Ctrl-Z when it concatenates files.
    if "\r" in text:
        # Text that was converted twice has several CRs before each LF.
        *lines, last = text.split("\n")
        text = "\n".join([*(line.rstrip("\r") for line in lines), last]).replace("\r", "\n")
    if BOM in text:
        text = text.removeprefix(BOM).replace(f"\n{BOM}", "\n")
    return text


def line_and_column(text: str, at: int) -> str:
    """Formats the position of the character at offset ``at`` as line and column, such as ``2:12``."""
    line, line_start = text.count("\n", 0, at) + 1, text.rfind("\n", 0, at)
    return f"{line}:{at - line_start}"


def describe(char: str) -> str:
    """Describes a character for an error message, with its code point and Unicode name unless it is printable ASCII."""
    if " " < char <= "~":
        return f"'{char}'"
    from unicodedata import name

    known = name(char, "").lower()
    number = f"U+{ord(char):04X}"
    shown = f"'{char}' " if char.isprintable() else ""
    return f"{shown}{number}, {known}" if known else f"{shown}{number}"
