"""Terminal output: wraps text to the width, and escapes control characters in untrusted text."""

import os
lazy from collections.abc import Mapping
lazy from typing import BinaryIO

from pyconsul.codec.quote import escaped

WIDTH_MAX = 100
"""The maximum width of prose, and the width of help that goes to a file."""
WIDTH_MIN = 40
INDENT = "    "
"""The indentation that marks a line as a command for the user to copy. ``fit`` does not wrap such lines."""

_ESCAPES = {code: f"\\x{code:02x}" for code in (*range(32), *range(127, 160)) if chr(code) not in "\t\n"}
_ESCAPES |= {code: f"\\u{code:04x}" for code in (*range(0x2028, 0x202F), *range(0x2066, 0x206A))}
"""The escape sequences for control characters, Unicode's line separators, and bidirectional text controls."""
_ONE_LINE_ESCAPES = {code: escaped(chr(code)) for code in (*_ESCAPES, *b"\t\n")}


def width_of(stream: BinaryIO, environ: Mapping[str, str]) -> int:
    """Returns the width at which to wrap text for this stream.

    For a terminal, that is ``COLUMNS`` or else the terminal's size, kept between WIDTH_MIN and WIDTH_MAX. Other streams
    get WIDTH_MAX.
    """
    if not stream.isatty():
        return WIDTH_MAX
    given = environ.get("COLUMNS", "")
    if given.isascii() and given.isdigit():
        columns = int(given)
    else:
        try:
            columns = os.get_terminal_size(stream.fileno()).columns
        except OSError:
            columns = 0
    return min(max(columns, WIDTH_MIN), WIDTH_MAX) if columns else WIDTH_MAX


def wrap(text: str, width: int, indent: str = "") -> str:
    """Wraps paragraphs, which are separated by an empty line, at spaces."""
    paragraphs = []
    for paragraph in text.strip().split("\n\n"):
        lines = [indent]
        for word in paragraph.split():
            if len(lines[-1]) + 1 + len(word) > width and lines[-1].strip():
                lines.append(indent)
            lines[-1] += word if not lines[-1].strip() else f" {word}"
        paragraphs.append("\n".join(lines))
    return "\n\n".join(paragraphs)


def fit(text: str, width: int) -> str:
    """Wraps the lines that are too long, unless they begin with INDENT. Numbered lines get a hanging indent."""
    lines = []
    for line in text.split("\n"):
        if line.startswith(INDENT) or len(line) <= width:
            lines.append(line)
            continue
        number, dot, _ = line.partition(". ")
        start = len(number) + 2 if dot and number.isdigit() else len(line) - len(line.lstrip())
        lines.append(line[:start] + wrap(line[start:], width, " " * start).lstrip())
    return "\n".join(lines)


def visible(data: bytes) -> bytes:
    """Escapes control characters and invalid UTF-8, as in ``\\x1b``, since the text may be untrusted.

    Tabs and line feeds are kept, and CRLF becomes a line feed.
    """
    text = data.decode("utf-8", "backslashreplace").replace("\r\n", "\n")
    return text.translate(_ESCAPES).encode()


def one_line(text: str) -> str:
    """Escapes control characters, including tabs and line breaks, so that an untrusted name or row stays on one line.

    Unlike ``visible``, this is also meant for output that goes to a pipe.
    """
    return text if text.isprintable() else text.translate(_ONE_LINE_ESCAPES)


def is_binary(data: bytes) -> bool:
    """Returns whether the data looks binary: it has a NUL byte, or both invalid UTF-8 and control characters."""
    if b"\0" in data:
        return True
    try:
        data.decode()
    except UnicodeDecodeError:
        return any(byte < 32 and byte not in b"\t\n\r" for byte in data)
    return False
