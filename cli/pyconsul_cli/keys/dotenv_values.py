"""Reads a value of a dotenv file as at least two of the shell, Docker Compose and python-dotenv do.

Only earlier names of the same file are expanded, so the keys never depend on the environment of ``kv sync``. A
backslash that python-dotenv reads unlike both others is refused, since a wrong guess would change a secret.
"""

import re
from collections.abc import Mapping

from pyconsul_cli.keys.values import TOO_LARGE

_QUOTED = re.compile(r"""[^=]*=[^\S\n]*(["'])((?:\\.|(?!\1)[^\\])*+)\1""", re.DOTALL)
_REFERENCE = r"\$(?:(?P<bare>[A-Za-z_]\w*)|\{(?P<name>\w+)(?:(?P<sign>:?-)(?P<default>[^$}\\]*))?\}|[{$])"
_IN_BARE = re.compile(rf"{_REFERENCE}|(?P<ambiguous>\\\$[A-Za-z_])", re.ASCII)
_IN_DOUBLE_QUOTES = re.compile(rf"""{_REFERENCE}|(?P<ambiguous>\\[$'])|\\[\\"abfnrtv]""", re.ASCII)
_ESCAPES = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_REMEDY = "To keep a $ as it is, put the value in single quotes"
_AMBIGUOUS = (
    "the shell, Docker Compose and python-dotenv disagree about a backslash in this value. Write the value that you "
    r"mean in single quotes, without escapes. If it has ' or \\, or ends with \, use double quotes instead, and write "
    r"""\\ for \, \" for ", and ${DOLLAR} for $, after a line DOLLAR='$'. Then -check tells whether the key changes"""
)


def dotenv_value(line: str, parsed: str, earlier: Mapping[str, str], room: int) -> str:
    """Returns the value of a ``line`` that python-dotenv has ``parsed``. Its expansions may add ``room`` characters.

    Raises ValueError, without any text of the line.
    """
    quoted = _QUOTED.match(line)
    if quoted and quoted[1] == "'":
        if "\\\\" in quoted[2]:
            raise ValueError(_AMBIGUOUS)
        return parsed

    def replace(found: re.Match[str]) -> str:
        nonlocal room
        if found["ambiguous"]:
            raise ValueError(_AMBIGUOUS)
        if found[0].startswith("\\"):
            return _ESCAPES.get(found[0][1], found[0][1])
        if not (name := found["bare"] or found["name"]):
            raise ValueError(f"only $NAME, ${{NAME}} and ${{NAME:-TEXT}} are expanded. {_REMEDY}")
        if found["sign"] and (name not in earlier or (found["sign"] == ":-" and not earlier[name])):
            return found["default"]
        if name not in earlier:
            raise ValueError(f"a $ names a variable that no earlier line of this file sets. {_REMEDY}")
        if (room := room - len(earlier[name])) < 0:
            raise ValueError(TOO_LARGE)
        return earlier[name]

    return _IN_DOUBLE_QUOTES.sub(replace, quoted[2]) if quoted else _IN_BARE.sub(replace, parsed)
