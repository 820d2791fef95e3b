"""The format of responses: common headers and pretty-printing."""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus

_REASONS = {status.value: status.phrase for status in HTTPStatus}


class ResponseStyle:
    """``head``: header lines of every response. ``indents``: JSON is pretty-printed."""

    __slots__ = ("indents", "starts")

    def __init__(self, head: bytes = b"", indents: bool = False) -> None:
        self.indents = indents
        self.starts = _StatusLines(head)
        """The status line and ``head``, by status."""


class _StatusLines(dict[int, bytes]):
    """A cache that is filled on first use."""

    def __init__(self, head: bytes) -> None:
        self._head = head

    def __missing__(self, status: int) -> bytes:
        reason = _REASONS.get(status, "Unknown").encode()
        start = self[status] = b"HTTP/1.1 %d %b\r\n%b" % (status, reason, self._head)
        return start


PLAIN = ResponseStyle()


def header_lines(headers: Mapping[str, str]) -> bytes:
    """Configured headers as lines, without characters that would break a response."""
    return b"".join(b"%b: %b\r\n" % (_name(name), header_value(value)) for name, value in headers.items())


def _name(name: str) -> bytes:
    """Capitalizes a header name: ``x-lower`` becomes ``X-Lower``."""
    valid = "".join(letter for letter in name if letter.isascii() and letter.isprintable() and letter not in ' :"')
    return "-".join(part[:1].upper() + part[1:].lower() for part in valid.split("-")).encode()


def header_value(value: str) -> bytes:
    return value.replace("\r", " ").replace("\n", " ").encode("utf-8", "replace")
