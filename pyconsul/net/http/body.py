"""Parses the body of an HTTP/1.1 request: with a Content-Length, or chunked."""

import re
from typing import Protocol

from pyconsul.net.http.head import FIELD_LINES, InvalidRequest

SIZE_LINE_MAX = 4096
TRAILER_MAX = 8192
CHUNKS_MAX = 2048
"""The maximum number of chunks parsed in one call, so that a body of many tiny chunks cannot block the event loop."""

_size_line = re.compile(rb"([0-9A-Fa-f]{1,16})(?:;[\t -~\x80-\xff]*+)?\r\n").match
_trailer = re.compile(rb"%b\r\n" % FIELD_LINES).match


class BodyParser(Protocol):
    """An incremental parser of a request body.

    ``complete`` is True once the body has ended. ``paused`` is True if ``take`` stopped early and should be called
    again.
    """

    complete: bool
    paused: bool

    def take(self, data: bytes, at: int) -> tuple[bytes, int]:
        """Parses ``data`` from offset ``at``. Returns the decoded bytes, and the offset of the first unused byte.

        Pass unused bytes again, together with the next data. Raises InvalidRequest.
        """


class SizedBody:
    """A body of ``size`` bytes."""

    __slots__ = ("_left", "complete")
    paused = False

    def __init__(self, size: int) -> None:
        self._left = size
        self.complete = not size

    def take(self, data: bytes, at: int) -> tuple[bytes, int]:
        piece = data[at : at + self._left]
        self._left -= len(piece)
        self.complete = not self._left
        return piece, at + len(piece)


class ChunkedBody:
    """A body in chunked transfer encoding. Trailers are ignored."""

    __slots__ = ("_in_trailer", "_left", "complete", "paused")

    def __init__(self) -> None:
        self._left = 0
        """The bytes still missing from the current chunk, including its CR LF."""
        self._in_trailer = self.complete = self.paused = False

    def take(self, data: bytes, at: int) -> tuple[bytes, int]:
        pieces: list[bytes] = []
        self.paused = False
        while not self._in_trailer:
            if len(pieces) >= CHUNKS_MAX:
                self.paused = True
                return b"".join(pieces), at
            if self._left > 2:
                piece = data[at : at + self._left - 2]
                pieces.append(piece)
                at += len(piece)
                self._left -= len(piece)
            if self._left:
                if self._left > 2 or len(data) - at < 2:
                    return b"".join(pieces), at
                if data[at : at + 2] != b"\r\n":
                    raise InvalidRequest(400, b": malformed chunk")
                at += 2
            line = _size_line(data, at, at + SIZE_LINE_MAX)
            if line is None:
                self._left = 0
                if len(data) - at > SIZE_LINE_MAX or data.find(b"\n", at) >= 0:
                    raise InvalidRequest(400, b": malformed chunk")
                return b"".join(pieces), at
            size, at = int(line[1], 16), line.end()
            self._in_trailer = not size
            if size and data[at + size : at + size + 2] == b"\r\n":
                pieces.append(data[at : at + size])
                at += size + 2
                self._left = 0
            else:
                self._left = size + 2
        return b"".join(pieces), self._read_trailer(data, at)

    def _read_trailer(self, data: bytes, at: int) -> int:
        trailer = _trailer(data, at, at + TRAILER_MAX)
        if trailer is not None:
            self.complete = True
            return trailer.end()
        if len(data) - at > TRAILER_MAX or data.find(b"\r\n\r\n", at) >= 0 or data.startswith(b"\r\n", at):
            raise InvalidRequest(400, b": malformed trailer")
        return at
