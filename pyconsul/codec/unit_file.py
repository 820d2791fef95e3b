"""Quotes and splits command lines of systemd unit files, whose rules differ from a shell's: systemd.service(5)."""

import re
import shlex
from collections.abc import Sequence

_PLAIN = re.compile(r"[\w@+=:,./-]+").fullmatch


def command_line(words: Sequence[str]) -> str:
    """Quotes a program and its arguments as a systemd command line that passes the arguments unchanged."""
    program, *arguments = words  # systemd expands variables only in the arguments
    return " ".join(map(_word, [program, *(argument.replace("$", "$$") for argument in arguments)]))


def arguments_of(line: str) -> list[str]:
    """Returns the arguments of a line that ``command_line`` has written, if they have no control characters.

    Raises ValueError if a quotation is not closed.
    """
    return [word.replace("%%", "%").replace("$$", "$") for word in shlex.split(line)[1:]]


def _word(word: str) -> str:
    if _PLAIN(word):
        return word
    letters = ("".join(f"\\x{byte:02x}" for byte in letter.encode()) if letter < " " else letter for letter in word)
    text = "".join(_ESCAPED.get(letter, letter) for letter in letters)
    return f'"{text}"'


_ESCAPED = {"\\": "\\\\", '"': '\\"', "%": "%%"}
