"""Requests and responses in HTTP/1. The parser accepts what Go's does, which is much more than the RFC allows."""

import re
from collections.abc import Awaitable, Callable

from pyconsul.codec.quote import quote
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.net.outbound.message import Body, Head, Headers

HEAD_BYTES_MAX = 10 * 1024 * 1024
"""The limit on the total size of a response's status line and headers, including any 1xx responses before it."""
LINE_COST_BYTES = 64
"""The extra bytes that each line counts towards ``HEAD_BYTES_MAX``, so that the limit also bounds the line count."""
CHUNK_LINE_BYTES_MAX = 4096
STATUS_BYTES_MAX = 4096
KEPT_HEADERS_MAX = 1000
QUOTED_BYTES_MAX = 100
SWITCHING_PROTOCOLS = 101
WITHOUT_BODY = (SWITCHING_PROTOCOLS, 204, 304)

_KEPT = (b"content-length", b"transfer-encoding", b"content-encoding", b"location", b"retry-after")
_CONTROLS = bytes([*range(9), *range(10, 32), 127])
_version = re.compile(rb"HTTP/\d\.\d").fullmatch
_code = re.compile(rb"\d{3}").fullmatch
_name = re.compile(rb"[\w !#$%&'*+.^`|~-]+").fullmatch
_length = re.compile(r"0*[0-9]{1,18}").fullmatch
_chunk_size = re.compile(rb"([0-9A-Fa-f]{1,16})(?:;.*|[ \t]*)", re.DOTALL).fullmatch


def encode_head(method: str, target: str, headers: Headers) -> bytes:
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers), "", ""]
    return "\r\n".join(lines).encode("utf-8", "surrogateescape")


def _malformed(what: str, text: bytes) -> DecodeError:
    return DecodeError(f"malformed {what} {quote(text[:QUOTED_BYTES_MAX])}")


class ResponseReader:
    """A parser of one HTTP/1 response, which gets its input by awaiting ``read``.

    Its methods raise DecodeError for a malformed response, and pass on any exception from ``read``.
    """

    def __init__(self, read: Callable[[], Awaitable[bytes]]) -> None:
        self._read = read
        self._buffer = bytearray()
        self._head_bytes_left = HEAD_BYTES_MAX
        self._is_chunked = False
        self._length: int | None = None

    async def head(self) -> Head:
        """Reads the response's status and headers, skipping 1xx responses. Keeps only the headers that the client
        needs.
        """
        self._buffer += await self._read()
        if not self._buffer:
            raise DecodeError("EOF: the server closed the connection without a response")
        while True:
            line = await self._head_line()
            version, blank, status = line.partition(b" ")
            status = status.lstrip(b" ")
            code = status.partition(b" ")[0]
            if not blank or not _version(version):
                raise _malformed("HTTP response", line)
            if not _code(code):
                raise _malformed("HTTP status code", code)
            head = Head(int(code), to_text(status[:STATUS_BYTES_MAX]), await self._headers())
            if not 100 <= head.code < 200 or head.code == SWITCHING_PROTOCOLS:
                self._frame(head, knows_chunks=version >= b"HTTP/1.1")
                return head

    async def _head_line(self) -> bytes:
        line = await self._line(self._head_bytes_left)
        self._head_bytes_left -= len(line) + LINE_COST_BYTES
        return line

    async def _line(self, bytes_max: int) -> bytes:
        """Reads the next line, and returns it without its ending, which may be CR LF or a bare LF."""
        searched = 0
        while (end := self._buffer.find(b"\n", searched)) < 0 and len(self._buffer) <= bytes_max:
            searched = len(self._buffer)
            piece = await self._read()
            if not piece:
                rest = f" after {quote(bytes(self._buffer[:QUOTED_BYTES_MAX]))}" if self._buffer else ""
                raise DecodeError(f"unexpected EOF{rest}: the response ended within its head")
            self._buffer += piece
        if not 0 <= end <= bytes_max:
            raise DecodeError(f"server response headers exceeded {HEAD_BYTES_MAX} bytes")
        return self._take(end + 1)[:-1].removesuffix(b"\r")

    def _take(self, count: int) -> bytes:
        taken = bytes(self._buffer[:count])
        del self._buffer[:count]
        return taken

    async def _headers(self) -> dict[str, list[str]]:
        kept: list[tuple[bytes, list[bytes]]] = []
        parts: list[bytes] | None = None
        while line := await self._head_line():
            if line[0] not in b" \t":
                name, colon, value = line.partition(b":")
                if not colon or not _name(name):
                    raise _malformed("MIME header line", line)
                parts = []
                if name.lower() in _KEPT:
                    kept.append((name.lower(), parts))
            elif parts is None:
                raise _malformed("MIME header initial line", line)
            else:
                value = line  # A folded header: this line continues the previous one.
            if len(value.translate(None, _CONTROLS)) != len(value):
                raise _malformed("MIME header line", line)
            parts.append(value.strip(b" \t"))
        headers: dict[str, list[str]] = {}
        for name, parts in kept[:KEPT_HEADERS_MAX]:
            headers.setdefault(name.decode(), []).append(b" ".join(parts).strip().decode("utf-8", "surrogateescape"))
        return headers

    def _frame(self, head: Head, knows_chunks: bool) -> None:
        """Determines where the body ends."""
        encodings = head.headers.get("transfer-encoding", []) if knows_chunks else []
        self._is_chunked = bool(encodings)
        if encodings and (len(encodings) > 1 or encodings[0].lower() != "chunked"):
            raise DecodeError(f"unsupported transfer encoding: {quote(', '.join(encodings)[:QUOTED_BYTES_MAX])}")
        if len(set(head.headers.get("content-length", []))) > 1:
            raise DecodeError("the response has multiple Content-Length headers that differ")
        if length := head.first("content-length"):
            if not _length(length):
                raise DecodeError(f"bad Content-Length {quote(length[:QUOTED_BYTES_MAX])}")
            self._length = int(length[-18:])
        if head.code in WITHOUT_BODY:
            self._is_chunked, self._length = False, 0

    async def body(self) -> Body:
        """Yields the response body in chunks. Call it after ``head``, and never for the response to a HEAD request."""
        while True:
            left = self._length
            if self._is_chunked:
                line = await self._line(CHUNK_LINE_BYTES_MAX)
                size = _chunk_size(line)
                if size is None:
                    raise _malformed("chunk size", line)
                left = int(size[1], 16)
            if left == 0:
                return
            while left != 0:
                self._buffer += b"" if self._buffer else await self._read()
                piece = self._take(len(self._buffer) if left is None else min(left, len(self._buffer)))
                if not piece and left is not None:
                    raise DecodeError("unexpected EOF: the response ended within its body")
                if not piece:
                    return
                left = None if left is None else left - len(piece)
                yield piece
            if not self._is_chunked or await self._line(1):
                return
