"""Reads the texts that people write: configuration, rules, tokens, lists, certificates.

Editors, PowerShell and other systems save the same text in many ways. ``text_of`` makes one of them, or refuses the
text with the place of the mistake. It is the only way from such bytes to ``str``, wherever they come from:

- a file: ``pyconsul.system.text_files.read_text(path)``, which also names the file in its errors;
- what a command line takes as text, ``@file`` or ``-``: ``pyconsul_cli.inputs.read_text(context, argument, prefix)``;
- bytes that somebody else has read, for example through ``storage.files``: ``text_of(data)``.

Values of keys are no texts: ``kv put @file`` stores the bytes of the file. It imports nothing slow, because every
command that reads a token file comes here.
"""

from __future__ import annotations

from pyconsul.errors import ConfigError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

MARK = "\ufeff"
"""The byte order mark. Files that were joined have it in their middle, too."""
_ENCODINGS = (
    (b"\xef\xbb\xbf", "utf-8"),
    (b"\xff\xfe\0\0", "utf-32-le"),
    (b"\0\0\xfe\xff", "utf-32-be"),
    (b"\xff\xfe", "utf-16-le"),
    (b"\xfe\xff", "utf-16-be"),
)
"""By their byte order marks."""


def text_of(data: bytes, mend: Callable[[str], str] | None = None) -> str:
    """The text, without byte order marks at the beginning of lines. All lines end with ``\\n``.

    Raises ConfigError for what is neither UTF-8 nor marked as UTF-16 or UTF-32: ``At 2:12: illegal UTF-8 encoding …``.
    ``mend`` gets such a text first, with surrogates for the bad bytes, and replaces those that do not matter.
    """
    encoding = _encoding(data)
    try:
        text = _plain(data.decode(encoding))
    except UnicodeDecodeError as error:
        if mend is not None and encoding == "utf-8":
            return text_of(mend(_plain(data.decode(encoding, "surrogateescape"))).encode(encoding, "surrogateescape"))
        before = _plain(data[: error.start].decode(encoding))
        name = encoding[:6].rstrip("-").upper()
        bad = f"illegal {name} encoding (byte 0x{data[error.start]:02x})"
        raise ConfigError(f"At {place(before, len(before))}: {bad}; save the text as UTF-8") from error
    nothing = text.find("\0")
    if nothing >= 0:
        # PowerShell's >> appends UTF-16 to any file.
        what = "unexpected null character (0x00)"
        raise ConfigError(f"At {place(text, nothing)}: {what}; is a part of the text UTF-16? Save all of it as UTF-8")
    return text


def _encoding(data: bytes) -> str:
    for mark, encoding in _ENCODINGS:
        if data.startswith(mark):
            return encoding
    # Without a mark: texts for programs begin with a letter that UTF-16 fills up with a null byte.
    if data and len(data) % 2 == 0 and (not data[0]) != (not data[1]):
        return "utf-16-le" if data[0] else "utf-16-be"
    return "utf-8"


def _plain(text: str) -> str:
    text = text.removesuffix("\x1a")  # which joining files on Windows adds
    if "\r" in text:
        # What was converted twice has several \r before its \n.
        *lines, last = text.split("\n")
        text = "\n".join([*(line.rstrip("\r") for line in lines), last]).replace("\r", "\n")
    if MARK in text:
        text = text.removeprefix(MARK).replace(f"\n{MARK}", "\n")
    return text


def place(text: str, at: int) -> str:
    """Line and column of a character, as in ``2:12``."""
    line, line_start = text.count("\n", 0, at) + 1, text.rfind("\n", 0, at)
    return f"{line}:{at - line_start}"


def describe(char: str) -> str:
    """A character in an error text; those that cannot be told from others by sight with their number and name."""
    if " " < char <= "~":
        return f"'{char}'"
    from unicodedata import name

    known = name(char, "").lower()
    number = f"U+{ord(char):04X}"
    shown = f"'{char}' " if char.isprintable() else ""
    return f"{shown}{number}, {known}" if known else f"{shown}{number}"
