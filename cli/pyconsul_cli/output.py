"""Formats command output as tables, JSON and log lines. Column widths are counted in bytes, as Consul does.

Table cells may hold untrusted text, so their line breaks are escaped and cannot start a new row.
"""

from time import localtime, strftime, time
lazy import json
lazy from collections.abc import Sequence

from pyconsul.codec.quote import escaped
from pyconsul_cli.terminal import one_line


def columns(rows: Sequence[Sequence[str]]) -> str:
    """Formats rows as aligned columns, two spaces apart. Cells are trimmed, and the last column is not padded."""
    table = [[one_line(cell).strip() for cell in row] for row in rows]
    widths = [0] * max((len(row) for row in table), default=0)
    for row in table:
        for at, cell in enumerate(row):
            widths[at] = max(widths[at], _width(cell))
    lines = []
    for row in table:
        cells = [_pad(cell, widths[at]) for at, cell in enumerate(row[:-1])]
        lines.append("  ".join([*cells, *row[-1:]]))
    return "\n".join(lines)


def tabs(rows: Sequence[Sequence[str]]) -> str:
    """Formats rows as aligned columns, six spaces apart. The last column is not padded."""
    rows = [[one_line(cell) for cell in row] for row in rows]
    widths = [0] * max((len(row) - 1 for row in rows), default=0)
    for row in rows:
        for at, cell in enumerate(row[:-1]):
            widths[at] = max(widths[at], _width(cell))
    return "\n".join(
        "".join([*(_pad(cell, widths[at] + 6) for at, cell in enumerate(row[:-1])), row[-1]]) for row in rows
    )


def _width(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogateescape"))


def _pad(text: str, width: int) -> str:
    return text + " " * (width - _width(text))


GOOD = ("alive", "passing", "leader", "true")
BAD = ("failed", "critical")
DIM = ("left", "leaving")
_BOLD, _GREEN, _RED, _FAINT, _PLAIN = "\x1b[1m", "\x1b[32m", "\x1b[31m", "\x1b[2m", "\x1b[0m"


def coloured(table: str) -> str:
    """Colours a table of ``columns`` for a terminal: the header bold, status words green, red or dim."""
    header, *lines = table.split("\n")
    return "\n".join([f"{_BOLD}{header}{_PLAIN}", *(_coloured_line(line) for line in lines)])


def _coloured_line(line: str) -> str:
    cells = line.split("  ")
    for at, cell in enumerate(cells):
        word = cell.strip()
        colour = _GREEN if word in GOOD else _RED if word in BAD else _FAINT if word in DIM else ""
        if colour:
            cells[at] = cell.replace(word, f"{colour}{word}{_PLAIN}")
    return "  ".join(cells)


def to_json(value: object, indent: int | str | None = 4) -> str:
    """Serializes JSON as Go does, with ``& < >`` escaped.

    Keys keep their order. With ``indent=None``, the output is compact.
    """
    separators = (",", ":") if indent is None else (",", ": ")
    return escape_markup(json.dumps(value, indent=indent, ensure_ascii=False, separators=separators))


def escape_markup(text: str) -> str:
    """Escapes ``& < >`` and Unicode's line separators in a JSON text, as Go does."""
    for char in "&<>\u2028\u2029":
        # Replacing in the whole text is safe: in JSON, these characters occur only inside strings.
        text = text.replace(char, f"\\u{ord(char):04x}")
    return text


def log_line(level: str, text: str) -> str:
    """Formats a log line with the current time, as in ``2026-11-23T10:19:54.307Z [WARN]  text``."""
    now = time()
    local = localtime(now)
    zone = strftime("%z", local)
    stamp = f"{strftime('%Y-%m-%dT%H:%M:%S', local)}.{int(now * 1000) % 1000:03d}{'Z' if zone == '+0000' else zone}"
    return f"{stamp} {f'[{level}]':<7} {escaped(text)}"
