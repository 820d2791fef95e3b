"""Quotes strings for error messages, like Go's ``%q``. Imports nothing, because every command imports it."""

_AS_IN_GO = {
    r"\'": "'", r"\x07": r"\a", r"\x08": r"\b", r"\x0b": r"\v", r"\x0c": r"\f",
    **{rf"\x{digit}": rf"\u00{digit}" for digit in "89a"},
    **{rf"\udc{digit}": rf"\x{digit}" for digit in "89abcdef"},  # bytes that were not UTF-8
}  # fmt: skip
"""Maps the escapes of Python's ``repr`` to Go's where they differ. They are replaced in this order."""


def quote(text: str | bytes) -> str:
    """Returns the text in double quotes; unprintable characters and bytes that are not UTF-8 are escaped."""
    if isinstance(text, bytes):
        text = text.decode("utf-8", "surrogateescape")
    if text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    return '"' + _escaped(text, r"\\").replace('"', r"\"") + '"'


def visible(text: str) -> str:
    """Formats a name for a message, quoting it if it is empty or has unprintable characters or outer whitespace."""
    plain = text.isprintable() and text == text.strip() and text
    return text if plain else quote(text)


def shortened(name: str, length_max: int = 128) -> str:
    """Truncates a long name, which error messages may repeat many times, as in the path to each value below it."""
    return name if len(name) <= length_max else name[:length_max] + "…"


def escaped(text: str) -> str:
    """Escapes the unprintable characters in the text, without adding quotes."""
    return text if text.isprintable() else _escaped(text, "\\")


def _escaped(text: str, backslash: str) -> str:
    """Escapes unprintable characters as Go does, and replaces each original backslash with ``backslash``.

    It avoids a Python loop over the characters, because the text may be megabytes of untrusted input.
    """
    found = repr(text)[1:-1].replace(r"\\", "\0")
    for python, go in _AS_IN_GO.items():
        found = found.replace(python, go)
    return found.replace("\0", backslash)
