"""Quotes command lines for systemd unit files, whose rules differ from a shell's: systemd.service(5)."""

from __future__ import annotations

import re
from collections.abc import Sequence

_PLAIN = re.compile(r"[\w@+=:,./-]+").fullmatch


def command_line(words: Sequence[str]) -> str:
    """Quotes a program and its arguments as a systemd command line that passes the arguments unchanged."""
    program, *arguments = words  # systemd expands variables only in the arguments
    return " ".join(map(_word, [program, *(argument.replace("$", "$$") for argument in arguments)]))


def _word(word: str) -> str:
    if _PLAIN(word):
        return word
    letters = ("".join(f"\\x{byte:02x}" for byte in letter.encode()) if letter < " " else letter for letter in word)
    text = "".join(_ESCAPED.get(letter, letter) for letter in letters)
    return f'"{text}"'


_ESCAPED = {"\\": "\\\\", '"': '\\"', "%": "%%"}
