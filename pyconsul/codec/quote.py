"""Quotes strings for error messages, like Go's ``%q``. Imports nothing, because every command imports it."""

from __future__ import annotations

_AS_IN_GO = {
    r"\'": "'", r"\x07": r"\a", r"\x08": r"\b", r"\x0b": r"\v", r"\x0c": r"\f",
    **{rf"\x{digit}": rf"\u00{digit}" for digit in "89a"},
    **{rf"\udc{digit}": rf"\x{digit}" for digit in "89abcdef"},  # bytes that were not UTF-8
}  # fmt: skip
"""Where the escapes of ``repr`` differ, in the order in which they are replaced."""


def quote(text: str | bytes) -> str:
    """The text in double quotes; unprintable characters and bytes that are not UTF-8 are escaped."""
    if isinstance(text, bytes):
        text = text.decode("utf-8", "surrogateescape")
    if text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    return '"' + _escaped(text, r"\\").replace('"', r"\"") + '"'


def visible(text: str) -> str:
    """The name as it is, or quoted if it is empty or has unprintable characters or surrounding whitespace."""
    plain = text.isprintable() and text == text.strip() and text
    return text if plain else quote(text)


def shortened(name: str, length_max: int = 128) -> str:
    """For a name that messages may repeat many times, as in the path to each of its values."""
    return name if len(name) <= length_max else name[:length_max] + "…"


def escaped(text: str) -> str:
    """The text with escapes for all that is unprintable, and without quotes around it."""
    return text if text.isprintable() else _escaped(text, "\\")


def _escaped(text: str, backslash: str) -> str:
    """Takes no step of Python for each character: the text may be megabytes from anybody."""
    found = repr(text)[1:-1].replace(r"\\", "\0")
    for python, go in _AS_IN_GO.items():
        found = found.replace(python, go)
    return found.replace("\0", backslash)
