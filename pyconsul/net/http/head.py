"""Parses the request line and headers strictly, as RFC 9112 defines them.

Anything that allows request smuggling is rejected: bare line feeds, folded headers, a space before the colon, more than
one header for the body's length.
"""

import re
from collections.abc import Mapping

HEADER_LINES_MAX = 2000
LENGTH_DIGITS_MAX = 18

TOKEN = rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]+"
FIELD_LINES = rb"(?:%b:[\t -~\x80-\xff]*+\r\n)*+" % TOKEN

read_head = re.compile(rb"(%b) (/[!-~\x80-\xff]*|\*|[A-Za-z]+://[!-~\x80-\xff]+)(.*)" % TOKEN, re.DOTALL).match
"""Splits a request head into three groups: the method, the target, and the rest, which ``HeaderBlock`` parses."""

_tail_of = re.compile(rb" HTTP/([0-9]\.[0-9])\r\n(%b)\r\n" % FIELD_LINES).fullmatch
_fields_of = re.compile(rb"(%b):[\t ]*([^\r]*)" % TOKEN).findall
_first_line_of = re.compile(rb"%b [!-~\x80-\xff]+ HTTP/[0-9]\.[0-9]\r\n" % TOKEN).match
_length_of = re.compile(rb"(?=[0-9])0*+([0-9]{0,%d})" % LENGTH_DIGITS_MAX).fullmatch
_find_length = re.compile(rb"\r\ncontent-length:[\t ]*([0-9]+)", re.IGNORECASE).search

_REASONS = {
    400: b"Bad Request",
    417: b"Expectation Failed",
    431: b"Request Header Fields Too Large",
    501: b"Not Implemented",
    505: b"HTTP Version Not Supported",
}
_ONCE = (b"host", b"content-length")
_LISTS = (b"connection", b"transfer-encoding")


class InvalidRequest(Exception):
    """The input is not a valid HTTP request. The server should send ``response``, then close the connection."""

    def __init__(self, status: int, text: bytes = b"") -> None:
        reason = _REASONS[status]
        body = b"%d %b%b" % (status, reason, text)
        super().__init__(body.decode())
        self.response = (
            b"HTTP/1.1 %d %b\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n"
            b"Content-Length: %d\r\n\r\n%b" % (status, reason, len(body), body)
        )


class HeaderBlock:
    """The parsed HTTP version and headers of a request.

    - ``headers`` maps lower-case names to values. If a header is repeated, the first value counts. But the values of
      Connection and Transfer-Encoding are joined, and a second Host or Content-Length is rejected.
    - ``length`` is the Content-Length, or None for a chunked body.
    - ``expects_continue`` is True if the request has ``Expect: 100-continue``.
    - ``from_page`` is True if a browser sent the request.
    """

    __slots__ = ("_around_length", "expects_continue", "from_page", "headers", "http_1_0", "keep_alive", "length")

    def __init__(self, data: bytes) -> None:
        """Parses the part of a request head that follows the target. Raises InvalidRequest if it is malformed."""
        if data.count(b"\n") > HEADER_LINES_MAX:
            raise InvalidRequest(431)
        found = _tail_of(data)
        if found is None:
            raise InvalidRequest(400)
        version, lines = found.groups()
        if not version.startswith(b"1."):
            raise InvalidRequest(505)
        self.http_1_0 = version == b"1.0"
        self.headers = headers = _read_fields(lines)
        if b"host" not in headers and not self.http_1_0:
            raise InvalidRequest(400, b": missing required Host header")
        self.from_page = is_from_browser(headers)
        self.length = _length_of_body(headers, self.http_1_0)
        digits = _find_length(data) if b"content-length" in headers else None
        self._around_length = digits and (data[: digits.start(1)], data[digits.end(1) :])
        connection = headers.get(b"connection")
        options = connection.lower().translate(None, b" \t").split(b",") if connection is not None else ()
        self.keep_alive = b"keep-alive" in options if self.http_1_0 else b"close" not in options
        self.expects_continue = False
        expectation = headers.get(b"expect")
        if expectation and not self.http_1_0:
            if b"100-continue" not in expectation.lower().replace(b",", b" ").split():
                raise InvalidRequest(417)
            self.expects_continue = True

    def update_length(self, data: bytes) -> bool:
        """Reuses these parsed headers for the raw headers ``data``, if the two differ only in Content-Length.

        Updates the length and returns True in that case. Otherwise it changes nothing and returns False.
        """
        if self._around_length is None:
            return False
        before, after = self._around_length
        digits = data[len(before) : -len(after)]
        if not (digits.isdigit() and len(digits) <= LENGTH_DIGITS_MAX and data == before + digits + after):
            return False
        self.length = int(digits)
        self.headers = self.headers.copy()  # Earlier requests may still be using the old dict.
        self.headers[b"content-length"] = digits
        return True


def has_request_line(data: bytearray) -> bool:
    """Whether the first line, which must be complete, is a request line."""
    return _first_line_of(data) is not None


def _read_fields(lines: bytes) -> dict[bytes, bytes]:
    headers: dict[bytes, bytes] = {}
    lists: dict[bytes, list[bytes]] = {}
    for name, value in _fields_of(lines):
        name, value = name.lower(), value.rstrip(b"\t ")
        if name not in headers:
            headers[name] = value
        elif name in _ONCE:
            raise InvalidRequest(400, b": too many %b headers" % name.title())
        elif name in _LISTS:
            lists.setdefault(name, [headers[name]]).append(value)
    for name, values in lists.items():
        headers[name] = b",".join(values)
    return headers


def _length_of_body(headers: dict[bytes, bytes], http_1_0: bool) -> int | None:
    length, coding = headers.get(b"content-length"), headers.get(b"transfer-encoding")
    if coding is None:
        if length is None:
            return 0
        if (digits := _length_of(length)) is None:
            raise InvalidRequest(400)
        return int(digits[1] or b"0")
    if length is not None or http_1_0:
        raise InvalidRequest(400)
    if coding.lower() != b"chunked":
        raise InvalidRequest(501, b": unsupported transfer encoding")
    return None


def is_from_browser(headers: Mapping[bytes, bytes]) -> bool:
    """Whether a browser sent the request. Consul's clients, curl and Docker send none of these headers."""
    if b"sec-fetch-site" in headers or b"origin" in headers:
        return True
    # Node.js and Deno send Accept-Language too. But Node.js sends a single Sec-Fetch header, where browsers send all of
    # them or none, and Deno offers Brotli, which browsers do only over TLS.
    others = b"sec-fetch-mode" in headers or b"br" in headers.get(b"accept-encoding", b"")
    return b"accept-language" in headers and not others
