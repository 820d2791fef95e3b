"""The HTTP connection without IO: which requests are in the bytes, and that no other program sees other ones there."""

import contextlib
import itertools
from unittest.mock import Mock

import httptools
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyconsul.net.http.connection import CLOSED, CONTINUE, HEAD, RESPOND, UPLOAD, ServerConnection
from pyconsul.net.http.encoder import ResponseEncoder
from pyconsul.net.http.head import HeaderBlock, InvalidRequest
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response
from pyconsul.net.http.style import header_lines
from pyconsul.system.clock import SystemClock

Seen = tuple[bytes, bytes, bytes | None]


class Rules:
    """Short limits; bodies for ``/stream`` are streamed."""

    head_bytes_max = 500
    body_max = 100
    encoder = ResponseEncoder(SystemClock())

    def streams_body(self, request: Request) -> bool:
        return request.target == b"/stream"


def put(target: bytes, body: bytes, *lines: bytes) -> bytes:
    head = (b"PUT %b HTTP/1.1" % target, b"Host: x", b"Content-Length: %d" % len(body), *lines)
    return b"\r\n".join((*head, b"", body))


def requests_in(data: bytes, pieces: int = 1) -> tuple[list[Seen], bytes]:
    """The requests, each answered at once, and what else was sent back."""
    http, found, sent = ServerConnection(Rules()), [], b""
    size = max(1, -(-len(data) // pieces))
    for begin in range(0, len(data), size):
        http.receive(data[begin : begin + size])
        while (event := http.next_event()) is not None:
            if isinstance(event, bytes):
                sent += event
            else:
                found.append((event.method, event.target, event.body))
                http.respond(Response(200))
    return found, sent


def test_the_next_request_is_parsed_only_after_the_response() -> None:
    http = ServerConnection(Rules())
    http.receive(put(b"/a", b"1") + put(b"/b", b"2"))
    first = http.next_event()
    assert isinstance(first, Request) and (first.target, first.body) == (b"/a", b"1")
    assert (http.state, http.next_event()) == (RESPOND, None)
    assert http.respond(Response(200, b"x")).endswith(b"Content-Length: 1\r\n\r\nx")
    second = http.next_event()
    assert isinstance(second, Request) and (second.target, second.body) == (b"/b", b"2")
    http.must_close = True
    assert b"Connection: close\r\n" in http.respond(Response(200))
    assert http.state is CLOSED


def test_a_response_may_precede_the_end_of_a_streamed_body() -> None:
    http = ServerConnection(Rules())
    whole = put(b"/stream", b"x" * 300, b"Expect: 100-continue")
    http.receive(whole[:-300])
    assert isinstance(http.next_event(), Request)
    assert http.state is UPLOAD
    assert (http.continue_response(), http.continue_response(), http.take_piece()) == (CONTINUE, b"", b"")
    http.receive(b"x" * 200)
    assert http.take_piece() == b"x" * 200
    http.receive(b"x" * 100 + b"GET ")
    assert http.take_piece() == b"x" * 100
    assert (http.take_piece(), http.state) == (None, RESPOND)
    http.respond(Response(200))
    assert http.state is HEAD

    http = ServerConnection(Rules())
    http.receive(whole[:-1])
    assert isinstance(http.next_event(), Request)
    http.respond(Response(403))
    assert (http.state, http.must_linger) == (CLOSED, True)


def test_a_malformed_streamed_body_is_refused() -> None:
    http = ServerConnection(Rules())
    http.receive(b"PUT /stream HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nabXX")
    assert isinstance(http.next_event(), Request)
    with pytest.raises(InvalidRequest):
        http.take_piece()


HOST = b" HTTP/1.1\r\nHost: x\r\n"
CHUNKED = b"PUT /a" + HOST + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.mark.parametrize(
    "data",
    [
        b"GET /a" + HOST + b" folded: 1\r\n\r\n",
        b"GET /a" + HOST + b"A : 1\r\n\r\n",
        b"GET /a" + HOST + b"A: 1\n\r\n",
        b"GET /a" + HOST + b"A: 1\rB: 2\r\n\r\n",
        b"GET /a" + HOST + b"A: \x00\r\n\r\n",
        b"GET /a" + HOST + b"Host: y\r\n\r\n",
        b"GET /a b" + HOST + b"\r\n",
        b"GET  /a" + HOST + b"\r\n",
        b"GET a" + HOST + b"\r\n",
        b"GET /a HTTP/1.1\nHost: x\n\n",
        b"PUT /a" + HOST + b"Content-Length: 1\r\nContent-Length: 1\r\n\r\n1",
        b"PUT /a" + HOST + b"Content-Length: +1\r\n\r\n1",
        b"PUT /a" + HOST + b"Content-Length: 1_0\r\n\r\n1234567890",
        b"PUT /a" + HOST + b"Content-Length: 1, 1\r\n\r\n1",
        b"PUT /a" + HOST + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"PUT /a" + HOST + b"Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
        b"PUT /a" + HOST + b"Transfer-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"PUT /a HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        CHUNKED + b"0x1\r\na\r\n0\r\n\r\n",
        CHUNKED + b"-1\r\na\r\n0\r\n\r\n",
        CHUNKED + b"1 \r\na\r\n0\r\n\r\n",
        CHUNKED + b"1\na\n0\n\n",
        CHUNKED + b"1\r\nab\r\n0\r\n\r\n",
        CHUNKED + b"0\r\nA : 1\r\n\r\n",
        CHUNKED + b"1" * 300,
    ],
)
@pytest.mark.parametrize("pieces", [1, 1000])
def test_ambiguous_requests_are_refused(data: bytes, pieces: int) -> None:
    found, sent = requests_in(data + put(b"/hidden", b"1"), pieces)
    assert found == []
    assert sent.startswith((b"HTTP/1.1 400 ", b"HTTP/1.1 501 "))


@pytest.mark.parametrize("body", [b"1;%b\r\nx\r\n0\r\n\r\n", b"0\r\nA: %b\r\n\r\n"], ids=["extension", "trailer"])
@pytest.mark.parametrize(("size", "accepted"), [(4000, 1), (9000, 0)])
def test_the_limits_on_a_chunked_body_apply_however_its_bytes_are_split(body, size, accepted):
    for pieces in (1, 7, 1000):
        assert len(requests_in(CHUNKED + body % (b"a" * size), pieces)[0]) == accepted


@pytest.mark.parametrize(("value", "accepted"), [(b"", 1), (b"100-Continue, 100-continue", 1), (b"200-ok", 0)])
def test_expect_header_is_refused_only_for_an_unknown_value(value, accepted):
    assert len(requests_in(put(b"/a", b"1", b"Expect: " + value))[0]) == accepted


def test_configured_headers_are_sent_with_valid_characters_only():
    assert header_lines({"x-(a)b": "1\0\r\n\x7f\t2", "ü": "no name"}) == b"X-Ab: 1    \t2\r\n"


def test_repeated_headers_that_differ_only_in_content_length_are_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    parsed = Mock(wraps=HeaderBlock)
    monkeypatch.setattr("pyconsul.net.http.connection.HeaderBlock", parsed)
    sizes = [1, 10, 0, 100, 9]
    http, requests = ServerConnection(Rules()), []
    for size, token in zip(sizes, b"aaaab", strict=True):
        http.receive(put(b"/a", b"x" * size, b"X-Consul-Token: %c" % token))
        request = http.next_event()
        assert isinstance(request, Request)
        requests.append(request)
        http.respond(Response(200))
    assert parsed.call_count == 2
    assert [(each.body, each.announced, each.headers[b"content-length"]) for each in requests] == [
        (b"x" * size, size, b"%d" % size) for size in sizes
    ]
    assert b"".join(each.headers[b"x-consul-token"] for each in requests) == b"aaaab"


def test_100_continue_is_sent_after_a_bodyless_request_with_the_same_headers() -> None:
    expect = b"Expect: 100-continue"
    assert requests_in(put(b"/a", b"", expect) + put(b"/b", b"1", expect)[:-1]) == ([(b"PUT", b"/a", b"")], CONTINUE)


@pytest.mark.parametrize(
    "length",
    [
        b"", b"0", b"2", b"03", b" 3", b"3 ", b"+3", b"-3", b"0_3", b"0x3", b"3,3", b"3\n", b"3\r", b"\xb3", b"0" * 18,
        b"0" * 19, b"3\r\nContent-Length: 3", b"3\r\nTransfer-Encoding: chunked", b"3\r\n 3", b"3\r\nA: 3",
    ],
)  # fmt: skip
@pytest.mark.parametrize(
    "lines",
    [
        b"Content-Length: %b\r\n",
        b"content-LENGTH:\t%b \r\nA: b\r\n",
        b"X-Content-Length: %b\r\nContent-Length: 3\r\n",
        b"A: Content-Length: %b\r\nContent-Length: 3\r\n",
        b"Content-Length: 3\r\nContent-Length-2: %b\r\n",
    ],
)
def test_parsing_is_unaffected_by_a_previous_request_with_another_content_length(lines: bytes, length: bytes) -> None:
    first, second = (b"PUT /a" + HOST + lines % each + b"\r\nabc" for each in (b"3", length))
    alone, refusal = requests_in(second)
    found, sent = requests_in(first + second)
    assert (found, sent) == ([(b"PUT", b"/a", b"abc"), *alone], refusal)
    assert found == Other(first + second).found[: len(found)]


def test_an_oversized_body_is_left_unread_and_no_later_request_is_parsed() -> None:
    longer = b"x" * (Rules.body_max + 1)
    chunked = b"%b%x\r\n%b\r\n0\r\n\r\n" % (CHUNKED, len(longer), longer)
    for data in (put(b"/a", longer), chunked):
        assert requests_in(data + put(b"/hidden", b"1"), 3) == ([(b"PUT", b"/a", None)], b"")


KNOWN = (b"GET", b"PUT", b"DELETE", b"POST", b"HEAD")
METHODS = st.sampled_from(KNOWN)
TARGETS = st.sampled_from([b"/", b"/a?b=c", b"/%41", b"/a#b", b"http://h/x", b"*", b"/\x7f", b"/a b", b""])
LINES = st.lists(
    st.sampled_from(
        [
            b"Accept: */*", b"accept:  a ", b"Connection: keep-alive", b"X: \xe4\t1", b" folded", b"Host: again",
            b"A : b", b"Content-Length: 3", b"Content-Length: 0", b"Content-Length: 03", b"Content-Length: ", b"X",
            b"Transfer-Encoding: chunked", b"Transfer-Encoding: Chunked", b"Transfer-Encoding: chunked, gzip",
        ]
    ),
    max_size=3,
)  # fmt: skip
BODIES = st.sampled_from(
    [b"", b"abc", b"3\r\nabc\r\n0\r\n\r\n", b"3;x=y\r\nabc\r\n00\r\nA: b\r\n\r\n", b"3\r\nabcd\r\n0\r\n\r\n", b"\r\n"]
)
REQUESTS = st.builds(
    lambda method, target, lines, body: b"\r\n".join(
        (b"%b %b HTTP/1.1" % (method, target), b"Host: x", *lines, b"", body)
    ),
    METHODS, TARGETS, LINES, BODIES,
)  # fmt: skip


class Other:
    """What llhttp, the parser of Node, sees in the same bytes."""

    def __init__(self, data: bytes) -> None:
        self.found: list[Seen] = []
        self._parser = httptools.HttpRequestParser(self)
        with contextlib.suppress(httptools.HttpParserError):
            self._parser.feed_data(data)

    def on_message_begin(self) -> None:
        self._url = self._body = b""

    def on_url(self, part: bytes) -> None:
        self._url += part

    def on_body(self, part: bytes) -> None:
        self._body += part

    def on_message_complete(self) -> None:
        self.found.append((self._parser.get_method(), self._url, self._body))


agreed = 0


@settings(max_examples=1000, deadline=None)
@given(data=st.lists(REQUESTS, min_size=1, max_size=3).map(b"".join), pieces=st.integers(1, 40))
def check_both(data: bytes, pieces: int) -> None:
    global agreed
    found, _ = requests_in(data)
    assert requests_in(data, pieces)[0] == found
    served = list(itertools.takewhile(lambda request: request[0] in KNOWN, found))  # llhttp knows no others
    assert served == Other(data).found[: len(served)]
    agreed += len(served)


@pytest.mark.gate
def test_parser_finds_the_same_requests_as_llhttp() -> None:
    check_both()
    assert agreed > 300  # or nothing was compared


@settings(max_examples=300, deadline=None)
@given(data=st.binary(max_size=300), pieces=st.integers(1, 300))
def test_arbitrary_bytes_parse_the_same_whole_or_in_chunks(data: bytes, pieces: int) -> None:
    assert requests_in(data, pieces)[0] == requests_in(data)[0]
