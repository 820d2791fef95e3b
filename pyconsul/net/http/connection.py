"""An HTTP/1.1 server connection without IO: bytes in, requests out; responses in, bytes out.

              ┌───────────────── response ────────────────┐
              v                                           │
             HEAD ───────────── whole request ────────> RESPOND ─── the last response ──────> CLOSED
              │                                          ^  ^                                   ^
              ├─ body to come ───> BODY ─── body read ───┘  │                                   │
              │                      │ too large            │ body read                         │
              │                      v                      │                                   │
              ├─ streamed ──────> UPLOAD ───────────────────┴───── response before its end ─────┤
              │  or too large                                                                   │
              └─ invalid, also in BODY ─────────────────────────────────────────────────────────┘

- **HEAD**: waiting for the request line and headers, which may be partly received.
- **BODY**: collecting the request body.
- **RESPOND**: the request is being handled. Pipelined requests wait for its response, so each of them sees the effects
  of the one before.
- **UPLOAD**: the request is being handled while its body is still arriving; ``take_piece`` returns the body piece by
  piece. If the response comes before the end of the body, the connection is closed.
- **CLOSED**: all further input is ignored.
"""

from enum import Enum
from typing import Protocol

from pyconsul.codec.percent import PERCENT, escape_beyond_ascii, is_malformed
from pyconsul.net.http.body import BodyParser, ChunkedBody, SizedBody
from pyconsul.net.http.encoder import ResponseEncoder
from pyconsul.net.http.head import HeaderBlock, InvalidRequest, has_request_line, read_head
from pyconsul.net.http.request import READ_METHODS, Request
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.http.style import PLAIN
from pyconsul.system.time_slices import TimeSlices

CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
PARSE_AGAIN = b""
"""The result of ``next_event`` when parsing has paused and the caller should call again.

It is empty, so that a cheap truth test tells it apart from bytes to send.
"""
HEAD_CACHED_MAX = 2048
"""The size of the largest header block that a connection caches. It bounds the memory of many idle connections."""
BODY_UNCOUNTED_MAX = 524_288
"""The size above which a request body counts against the buffer budget until its response is sent.

The body of a GET, HEAD or OPTIONS request always counts, because a blocking query keeps it for minutes.
"""

NO_TAIL = HeaderBlock(b" HTTP/1.0\r\n\r\n")
NO_REQUEST = Request(b"", b"")


class State(Enum):
    HEAD = "head"
    BODY = "body"
    RESPOND = "respond"
    UPLOAD = "upload"
    CLOSED = "closed"


HEAD, BODY, RESPOND, UPLOAD, CLOSED = State


class ConnectionSettings(Protocol):
    """The settings that apply to all connections."""

    head_bytes_max: int
    body_max: int
    encoder: ResponseEncoder

    def streams_body(self, request: Request) -> bool:
        """Whether the application reads the body of this request as a stream."""


class ServerConnection:
    """The sans-IO state machine of one HTTP connection, which parses requests and encodes responses.

    - ``must_close``: the connection closes after the current (or next) response.
    - ``must_linger``: the connection was closed while the client may still be sending.
    - ``all_read``: all received bytes have been parsed.

    The arguments ``peer`` and ``time_slices`` are copied into each ``Request``.
    """

    __slots__ = (
        "_at",
        "_body",
        "_chunked",
        "_collected",
        "_data",
        "_encoder",
        "_expects_continue",
        "_left",
        "_line_seen",
        "_partial",
        "_rules",
        "_size",
        "_tail",
        "_tail_bytes",
        "_time_slices",
        "all_read",
        "body_uncounted_max",
        "large_bytes",
        "must_close",
        "must_linger",
        "peer",
        "request",
        "state",
    )  # fmt: skip

    def __init__(self, rules: ConnectionSettings, peer: str = "", time_slices: TimeSlices | None = None) -> None:
        self._rules = rules
        self._encoder = rules.encoder
        self._time_slices = time_slices
        self.peer = peer
        self.state = HEAD
        self.must_close = self.must_linger = False
        self.all_read = True
        self.body_uncounted_max = BODY_UNCOUNTED_MAX
        self.large_bytes = 0
        """The bytes held by the current request's head and body if they are large, and so must be released early."""
        self._data = b""
        self._at = 0
        """The offset of the unparsed bytes in ``_data``."""
        self._partial = bytearray()
        """The bytes received so far of an incomplete request line and headers."""
        self._line_seen = False
        self._tail_bytes = b""
        self._tail = NO_TAIL
        """The previous request's parsed headers, cached because clients usually change only Content-Length.

        The headers may hold an ACL token, so the cache is not shared with other connections.
        """
        self.request = NO_REQUEST
        """The request last returned by ``next_event``."""
        self._body: BodyParser = SizedBody(0)
        self._collected: list[bytes] = []
        self._expects_continue = False
        self._size = 0
        self._chunked = False
        self._left: int | None = None
        """The bytes of a streamed response that remain to be sent, or None if it has no Content-Length."""

    # From bytes to requests

    def receive(self, data: bytes) -> int:
        """Adds received bytes. Returns ``unread_bytes``."""
        if not self.all_read:
            if self.state is CLOSED:
                return self.unread_bytes
            data = self._data[self._at :] + data
        self._data = data
        self._at = 0
        self.all_read = False
        return len(data)

    @property
    def unread_bytes(self) -> int:
        """Received bytes that are not parsed yet."""
        return len(self._data) - self._at

    @property
    def buffered_bytes(self) -> int:
        """The bytes buffered for incomplete or pipelined requests."""
        return self.large_bytes + self._size + len(self._partial) + len(self._data) - self._at

    @property
    def in_head(self) -> bool:
        """Whether the headers of a request are partly received."""
        return bool(self._partial)

    def next_event(self) -> Request | bytes | None:
        """Parses what was received. The result is one of four events:

        - A ``Request``: handle it, then send its response.
        - ``None``: nothing to do until more data arrives or the current request has its response.
        - ``PARSE_AGAIN``: parsing paused to yield to the event loop; call again.
        - Other bytes: send them at once. They are ``100 Continue``, or a final error response.
        """
        try:
            if self.state is HEAD:
                return self._read_head()
            if self.state is BODY:
                return self._read_body()
        except InvalidRequest as refused:
            self.state = CLOSED
            self.must_linger = True
            return refused.response
        return None

    def _read_head(self) -> Request | bytes | None:
        data, at = self._data, self._at
        end = data.find(b"\r\n\r\n", at) + 4
        if end < 4 or self._partial:
            if not self._collect_head():
                return None
            data, at = self._data, 0
            end = data.find(b"\r\n\r\n") + 4
        head = read_head(data, at, end)
        if head is None:
            if data[at] in b"\r\n":  # empty lines in front of a request are skipped
                self._data, self._at = data[at:].lstrip(b"\r\n"), 0
                return self._read_head() if self._data else None
            raise InvalidRequest(400)
        if end - at > HEAD_CACHED_MAX:
            if end - at > self._rules.head_bytes_max:
                raise InvalidRequest(431)
            self.large_bytes = end - at
        method, target, tail_bytes = head.groups()
        tail = self._tail
        if tail_bytes != self._tail_bytes:
            if not tail.update_length(tail_bytes):
                tail = self._tail = HeaderBlock(tail_bytes)
            self._tail_bytes = tail_bytes if len(tail_bytes) <= HEAD_CACHED_MAX else b""
        if not target.isascii():
            target = escape_beyond_ascii(target)
        if PERCENT in target and is_malformed(target.partition(b"?")[0]):
            raise InvalidRequest(400)
        length = tail.length
        request = self.request = Request(
            method, target, tail.headers, b"", length, self.peer, tail.from_page, None, PLAIN, None, self._time_slices
        )
        if length == 0:
            self._at = end
        elif length is not None and length <= len(data) - end and length <= self._rules.body_max:
            if length > self.body_uncounted_max or method in READ_METHODS:
                self.large_bytes += length
            self._at = end + length
            request.body = data[end : self._at]
        else:
            self._at = end
            return self._begin_body(request, length)
        self.state = RESPOND
        self.all_read = self._at == len(data)
        return request

    def _collect_head(self) -> bool:
        """Buffers headers that arrive in several parts. Returns False until they are complete."""
        partial, new = self._partial, self._data[self._at :]
        searched = max(0, len(partial) - 3)
        partial += new if partial else new.lstrip(b"\r\n")
        self._data, self._at = b"", 0
        if partial.find(b"\r\n\r\n", searched) >= 0:
            self._data = bytes(partial)
            partial.clear()
            self._line_seen = False
            return True
        if len(partial) > self._rules.head_bytes_max:
            raise InvalidRequest(431)
        if not self._line_seen and partial.find(b"\n", searched) >= 0:
            # Reject input that is not HTTP early, because it may never contain the blank line that ends headers.
            if not has_request_line(partial):
                raise InvalidRequest(400)
            self._line_seen = True
        return False

    def _begin_body(self, request: Request, length: int | None) -> Request | bytes | None:
        self._body = ChunkedBody() if length is None else SizedBody(length)
        self._expects_continue = self._tail.expects_continue
        if self._rules.streams_body(request):
            self.state = UPLOAD
            return request
        if length is not None and length > self._rules.body_max:
            return self._skip_body(request)
        self.state = BODY
        return self.continue_response() or self._read_body()

    def continue_response(self) -> bytes:
        """Returns ``100 Continue`` if the client is waiting for it before sending the body, and b"" otherwise."""
        waits, self._expects_continue = self._expects_continue and self._at == len(self._data), False
        return CONTINUE if waits else b""

    def _skip_body(self, request: Request) -> Request:
        """Discards a body that is too large, and returns the request with ``body`` set to None."""
        self._collected.clear()
        self._size = 0
        request.body = None
        self.state = UPLOAD
        return request

    def _read_body(self) -> Request | bytes | None:
        piece, self._at = self._body.take(self._data, self._at)
        request = self.request
        self._collected.append(piece)
        self._size += len(piece)
        if self._size > self._rules.body_max:
            return self._skip_body(request)
        if not self._body.complete:
            return PARSE_AGAIN if self._body.paused else None
        request.body = b"".join(self._collected)
        if self._size > self.body_uncounted_max or request.method in READ_METHODS:
            self.large_bytes += self._size
        self._collected.clear()
        self._size = 0
        self.state = RESPOND
        self.all_read = self._at == len(self._data)
        return request

    def take_piece(self) -> bytes | None:
        """Returns the next chunk of a streamed request body, b"" if more data is needed first, or None at the end.

        Raises InvalidRequest if the chunked encoding is malformed.
        """
        if self.state is not UPLOAD:
            return None
        piece, self._at = self._body.take(self._data, self._at)
        if self._body.complete:
            self.state = RESPOND
            self.all_read = self._at == len(self._data)
            return piece or None
        return piece

    # From responses to bytes

    def respond(self, response: Response) -> bytes:
        """Finishes the current request, and returns its response as bytes to send."""
        tail = self._tail
        if tail.keep_alive and self.state is RESPOND and not self.must_close:
            self.state = HEAD
            return self._encoder.encode(self.request, response, True, tail.http_1_0)
        self._close()
        return self._encoder.encode(self.request, response, False, tail.http_1_0)

    def forget(self) -> None:
        """Releases the finished request: an idle connection must not hold its body, nor a large head."""
        self.request = NO_REQUEST
        if self.large_bytes:
            self.large_bytes = 0
            self._tail, self._tail_bytes = NO_TAIL, b""
            self._data, self._at = self._data[self._at :], 0
        if self.all_read:
            self._data, self._at = b"", 0

    def begin_response(self, response: StreamedResponse) -> bytes:
        """Starts a streamed response, and returns its encoded status line and headers."""
        http_1_0, self._left = self._tail.http_1_0, response.size
        close_delimited = response.size is None and http_1_0
        self._chunked = response.size is None and not http_1_0
        if close_delimited or not self._tail.keep_alive or self.state is not RESPOND:
            self.must_close = True
        return self._encoder.stream_head(self.request, response, not self.must_close, http_1_0)

    def piece(self, data: bytes) -> bytes:
        """Encodes one chunk of a streamed response. It must not be empty."""
        if self._left is not None:
            self._left -= len(data)
        return b"%x\r\n%b\r\n" % (len(data), data) if self._chunked else data

    def end_response(self) -> bytes:
        """Ends a streamed response, and returns the terminating chunk if one is needed.

        Raises ValueError if the body did not match its Content-Length.
        """
        if self._left:
            raise ValueError(f"{self._left} bytes are missing in the response")
        if self.must_close:
            self._close()
        else:
            self.state = HEAD
        return b"0\r\n\r\n" if self._chunked else b""

    def _close(self) -> None:
        self.must_linger = self.state is UPLOAD
        self.state = CLOSED
