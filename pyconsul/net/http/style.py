"""How the answers to a request look."""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus

_REASONS = {status.value: status.phrase for status in HTTPStatus}


class Style:
    """``head``: header lines of every answer. ``indents``: JSON is shown on many lines, for people."""

    __slots__ = ("indents", "starts")

    def __init__(self, head: bytes = b"", indents: bool = False) -> None:
        self.indents = indents
        self.starts = _Starts(head)
        """The status line and ``head``, by status."""


class _Starts(dict[int, bytes]):
    """Each is made when it is needed for the first time."""

    def __init__(self, head: bytes) -> None:
        self._head = head

    def __missing__(self, status: int) -> bytes:
        reason = _REASONS.get(status, "Unknown").encode()
        start = self[status] = b"HTTP/1.1 %d %b\r\n%b" % (status, reason, self._head)
        return start


PLAIN = Style()


def header_lines(headers: Mapping[str, str]) -> bytes:
    """Header lines as somebody configured them, without what would break an answer."""
    return b"".join(b"%b: %b\r\n" % (_name(name), _value(value)) for name, value in headers.items())


def _name(name: str) -> bytes:
    """Capitalizes a header name: ``x-lower`` becomes ``X-Lower``."""
    kept = "".join(letter for letter in name if letter.isascii() and letter.isprintable() and letter not in ' :"')
    return "-".join(part[:1].upper() + part[1:].lower() for part in kept.split("-")).encode()


def _value(value: str) -> bytes:
    return value.replace("\r", " ").replace("\n", " ").encode("utf-8", "replace")
