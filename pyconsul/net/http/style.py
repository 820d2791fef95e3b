"""The format of responses: common headers and pretty-printing."""

import re
from collections.abc import Mapping
from http import HTTPStatus

from pyconsul.net.http.head import TOKEN

_REASONS = {status.value: status.phrase for status in HTTPStatus}
_CONTROLS_TO_SPACES = dict.fromkeys((*range(9), *range(10, 32), 127), " ")


class ResponseStyle:
    """The formatting that many responses share: the header lines ``head``, and whether JSON is pretty-printed."""

    __slots__ = ("indents", "starts")

    def __init__(self, head: bytes = b"", indents: bool = False) -> None:
        self.indents = indents
        self.starts = _StatusLines(head)
        """Maps a status code to the first bytes of a response: the status line followed by ``head``."""


class _StatusLines(dict[int, bytes]):
    """A lazily filled map from a status code to its status line followed by the common headers."""

    def __init__(self, head: bytes) -> None:
        self._head = head

    def __missing__(self, status: int) -> bytes:
        reason = _REASONS.get(status, "Unknown").encode()
        start = self[status] = b"HTTP/1.1 %d %b\r\n%b" % (status, reason, self._head)
        return start


PLAIN = ResponseStyle()


def header_lines(headers: Mapping[str, str]) -> bytes:
    """Encodes configured headers as header lines, removing characters that would corrupt a response."""
    return b"".join(
        b"%b: %b\r\n" % (_name(name), header_value(value)) for name, value in headers.items() if _name(name)
    )


def _name(name: str) -> bytes:
    """Capitalizes a header name: ``x-lower`` becomes ``X-Lower``."""
    valid = b"".join(re.findall(TOKEN, name.encode("ascii", "ignore")))
    return b"-".join(part.capitalize() for part in valid.split(b"-"))


def header_value(value: str) -> bytes:
    return value.translate(_CONTROLS_TO_SPACES).encode("utf-8", "replace")
