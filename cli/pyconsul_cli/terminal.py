"""What a terminal needs: text that fits its width, and nothing of others that could steer it."""

from __future__ import annotations

import os

from pyconsul.codec.quote import escaped

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import BinaryIO

WIDTH_MAX = 100
"""Lines for people are at most so wide, and so is help that goes to a file."""
WIDTH_MIN = 40
INDENT = "    "
"""Commands to copy begin with this: such lines are never broken."""

_SHOWN = {code: f"\\x{code:02x}" for code in (*range(32), *range(127, 160)) if chr(code) not in "\t\n"}
_SHOWN |= {code: f"\\u{code:04x}" for code in (*range(0x2028, 0x202F), *range(0x2066, 0x206A))}
"""Control characters, Unicode's line separators, and those that change the direction of text."""
_IN_ONE_LINE = {code: escaped(chr(code)) for code in (*_SHOWN, *b"\t\n")}


def width_of(stream: BinaryIO, environ: Mapping[str, str]) -> int:
    """How wide lines for this stream may be. ``COLUMNS`` counts more than what the terminal says."""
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
    """Paragraphs (separated by an empty line) broken at blanks."""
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
    """Lines that are too long, broken at blanks; the rest of a numbered one stands behind its number."""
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
    """The same with control characters, and what is no UTF-8, as ``\\x1b``: such text may come from anybody."""
    text = data.decode("utf-8", "backslashreplace").replace("\r\n", "\n")
    return text.translate(_SHOWN).encode()


def one_line(text: str) -> str:
    """The same for a name or a row, also in a pipe: with escapes for tabs and line breaks, too."""
    return text if text.isprintable() else text.translate(_IN_ONE_LINE)


def is_binary(data: bytes) -> bool:
    """Whether it is of no use on a terminal."""
    if b"\0" in data:
        return True
    try:
        data.decode()
    except UnicodeDecodeError:
        return any(byte < 32 and byte not in b"\t\n\r" for byte in data)
    return False
