"""The connection: what is on the wire, byte for byte, over real sockets."""

import asyncio
import contextlib

import pytest

from pyconsul.state.fsm.commands import KVSet
from pyconsul.testing.config import agent_config
from tests.unit.net.http.wire import http_port

HOST = b"Host: x\r\n"
EXPECTATION = b"417 Expectation Failed"
TOO_LARGE = b"431 Request Header Fields Too Large"


async def test_pipelined_requests_are_answered_in_order_and_reads_see_earlier_writes() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(
            b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1"
            b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n"
            b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n2"
            b"GET /v1/nothing HTTP/1.1\r\nHost: x\r\n\r\n"
            b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n"
        )
        answers = [await peer.answer() for _ in range(5)]
        assert [(status, body) for status, _, body in answers] == [
            (200, b"true"),
            (200, b"1"),
            (200, b"true"),
            (404, b"Invalid URL path: not a recognized HTTP API endpoint\n"),
            (200, b"2"),
        ]


async def test_pipelined_requests_beyond_the_read_ahead_limit_are_all_answered() -> None:
    async with http_port() as here:
        peer = await here.connect()
        count = 3000  # more than is read ahead
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1" * count)
        for _ in range(count):
            assert (await peer.answer())[2] == b"true"


@pytest.mark.parametrize(
    "request_bytes",
    [
        b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n",
        b"PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello",
        b"PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
        b"BREW /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /v1/kv/\xc3\xbc HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\r\nGET http://x/v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n",
    ],
)
async def test_request_sent_byte_by_byte_gets_the_same_response_as_when_sent_whole(request_bytes: bytes) -> None:
    async with http_port() as here:
        here.backend.consensus.apply(KVSet(b"a", b"1"))
        whole, slow = await here.connect(), await here.connect()
        expected = await whole.ask(request_bytes)
        for at in range(len(request_bytes)):
            slow.writer.write(request_bytes[at : at + 1])
            await slow.writer.drain()
            await asyncio.sleep(0)
        status, headers, body = await slow.answer()
        assert (status, body) == (expected[0], expected[2])
        assert headers.keys() == expected[1].keys()
        assert (await slow.ask(b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n"))[2] == b"1"


async def test_unescaped_non_ascii_bytes_in_a_path_are_stored_as_the_kv_key() -> None:
    async with http_port() as here:
        peer = await here.connect()
        await peer.ask(b"PUT /v1/kv/\xff\xc3\xbc HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
        entry = here.backend.consensus.store.kv.get(b"\xff\xc3\xbc")
        assert entry is not None and entry.value == b"1"


async def test_expect_100_continue_gets_100_before_an_acceptable_body_is_sent() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
        assert (await peer.answer())[0] == 100
        assert (await peer.ask(b"ok"))[2] == b"true"


async def test_100_continue_is_not_sent_for_a_body_that_is_refused() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(
            b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9000000\r\nExpect: 100-continue\r\n\r\n"
        )
        status, headers, _ = await peer.answer()
        assert (status, headers["Connection"]) == (413, "close")
        assert await peer.rest() == b""


async def test_100_continue_is_sent_only_after_the_response_to_the_previous_pipelined_request() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(
            b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1"
            b"PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n"
        )
        assert (await peer.answer())[2] == b"true"
        assert (await peer.answer())[0] == 100
        assert (await peer.ask(b"2"))[2] == b"true"


async def test_http_1_0_request_gets_a_1_0_response_and_the_connection_closes() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(b"GET /v1/status/leader HTTP/1.0\r\n\r\n")
        text = await peer.rest()
        assert text.startswith(b"HTTP/1.0 200 OK\r\n")
        assert b"Connection: close\r\n" in text and text.endswith(b'"127.0.0.1:8300"')


async def test_an_http_1_0_connection_stays_open_with_connection_keep_alive() -> None:
    async with http_port() as here:
        peer = await here.connect()
        for _ in range(2):
            status, headers, _ = await peer.ask(b"GET /v1/kv/a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
            assert (status, headers["Connection"]) == (404, "keep-alive")


@pytest.mark.parametrize(
    ("request_bytes", "status", "text"),
    [
        (b"GET /v1/kv/%zz HTTP/1.1\r\nHost: x\r\n\r\n", 400, b"400 Bad Request"),
        (b"GET /v1/kv/a HTTP/1.1\r\n\r\n", 400, b"400 Bad Request: missing required Host header"),
        (b"GET /v1/kv/a HTTP/1.1\r\nHost x\r\n\r\n", 400, b"400 Bad Request"),
        (b"GET\r\n\r\n", 400, b"400 Bad Request"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\n", 400, b"400 Bad Request"),
        (b"GET /v1/kv/a HTTP/2.0\r\nHost: x\r\n\r\n", 505, b"505 HTTP Version Not Supported"),
        (b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n", 400, b"400 Bad Request"),
        (b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: tea\r\n\r\n", 417, EXPECTATION),
        (b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nA: " + b"x" * 9000 + b"\r\n\r\n", 431, TOO_LARGE),
        (b"GET /v1/kv/" + b"x" * 9000 + b" HTTP/1.1\r\nHost: x\r\n\r\n", 431, TOO_LARGE),
    ],
)  # fmt: skip
async def test_malformed_request_is_refused_and_the_connection_closed(
    request_bytes: bytes, status: int, text: bytes
) -> None:
    async with http_port(agent_config(http_config={"max_header_bytes": 4000})) as here:
        peer = await here.connect()
        got, headers, body = await peer.ask(request_bytes)
        assert (got, body) == (status, text)
        assert headers["Connection"] == "close"
        assert headers["Content-Type"] == "text/plain; charset=utf-8"
        assert await peer.rest() == b""


async def test_valid_request_followed_by_garbage_is_answered_before_the_400() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1garbage\r\n\r\n")
        assert (await peer.answer())[2] == b"true"
        assert (await peer.answer())[0] == 400
        assert await peer.rest() == b""


async def test_too_many_header_lines_are_refused() -> None:
    async with http_port() as here:
        peer = await here.connect()
        lines = b"".join(b"h%d: 1\r\n" % n for n in range(3000))
        assert (await peer.ask(b"GET /v1/kv/a HTTP/1.1\r\n" + lines + HOST + b"\r\n"))[0] == 431


async def test_endless_header_line_is_refused_with_431() -> None:
    async with http_port(agent_config(http_config={"max_header_bytes": 10_000})) as here:
        peer = await here.connect()
        peer.writer.write(b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nEndless: ")
        with contextlib.suppress(ConnectionError):
            for _ in range(100):
                peer.writer.write(b"x" * 1000)
                await peer.writer.drain()
                await asyncio.sleep(0)
        assert (await peer.answer())[0] == 431


async def test_h2c_upgrade_header_is_ignored() -> None:
    async with http_port() as here:
        peer = await here.connect()
        ask = b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n\r\n"
        assert (await peer.ask(ask + b"GET /v1/nothing HTTP/1.1\r\nHost: x\r\n\r\n"))[0] == 404
        assert (await peer.answer())[0] == 404
        assert (await peer.ask(ask))[0] == 404


PUT_HIDDEN = b"PUT /v1/kv/hidden HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1"
UPGRADE = b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n"


@pytest.mark.parametrize("head", [b"", b"Expect: 100-continue\r\n", b"X: 1\r\nTransfer-Encoding: chunked\r\n"])
@pytest.mark.parametrize("pieces", [1, 2, 10_000])
async def test_body_of_a_request_with_an_upgrade_header_is_not_parsed_as_another_request(
    head: bytes, pieces: int
) -> None:
    """Whoever does not take the offer must answer as if it was not there: curl --http2, Java's HttpClient."""
    body = PUT_HIDDEN
    if b"chunked" in head:
        sent = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
    else:
        head, sent = head + b"Content-Length: %d\r\n" % len(body), body
    data = b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\n" + UPGRADE + head + b"\r\n" + sent
    async with http_port() as here:
        here.backend.consensus.apply(KVSet(b"a", b"old"))
        peer = await here.connect()
        size = max(1, len(data) // pieces)
        for begin in range(0, len(data), size):
            peer.writer.write(data[begin : begin + size])
            await peer.writer.drain()
            await asyncio.sleep(0)
        status, _, answer = await peer.answer()
        if status == 100:  # only when it was not there yet
            _, _, answer = await peer.answer()
        assert answer == b"true"
        assert (await peer.ask(b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n"))[2] == body
        assert (await peer.ask(b"GET /v1/kv/hidden HTTP/1.1\r\nHost: x\r\n\r\n"))[0] == 404


@pytest.mark.parametrize("before", [b"", b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n"])
@pytest.mark.parametrize("target", [b"/v1/kv/a", b"x:80"])
async def test_the_body_of_a_connect_request_is_not_parsed_as_another_request(before: bytes, target: bytes) -> None:
    async with http_port() as here:
        peer = await here.connect()
        head = b"CONNECT %b HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % (target, len(PUT_HIDDEN))
        peer.writer.write(before + head + PUT_HIDDEN)
        peer.writer.write_eof()
        assert (await peer.rest()).count(b"HTTP/1.1 ") == (2 if before else 1)
        assert here.backend.consensus.store.kv.get(b"hidden") is None


async def test_upgrade_request_with_chunked_and_gzip_transfer_encoding_headers_gets_501() -> None:
    async with http_port() as here:
        peer = await here.connect()
        codings = b"Transfer-Encoding: chunked\r\nTransfer-Encoding: gzip\r\n"
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\n" + UPGRADE + codings + b"\r\n0\r\n\r\n" + PUT_HIDDEN)
        assert (await peer.answer())[0] == 501
        assert await peer.rest() == b""
        assert here.backend.consensus.store.kv.get(b"hidden") is None


async def test_a_body_far_over_the_limit_gets_a_readable_413_and_the_connection_closes() -> None:
    async with http_port() as here:
        peer = await here.connect()
        size = 3_000_000
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % size)
        peer.writer.write(b"x" * size)
        status, headers, body = await peer.answer()
        assert (status, headers["Connection"]) == (413, "close")
        assert body.startswith(b"Request body(3000000 bytes) too large, max size: 524288 bytes.")
        assert await peer.rest() == b""


async def test_check_update_with_large_output_is_accepted_and_truncated() -> None:
    async with http_port() as here:
        peer = await here.connect()
        put = b"PUT %b HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b"
        check = b'{"Name":"backup","TTL":"1m"}'
        assert (await peer.ask(put % (b"/v1/agent/check/register", len(check), check)))[0] == 200
        report = b'{"Output":"%b","Status":"passing"}' % (b"x" * 1_500_000)
        assert (await peer.ask(put % (b"/v1/agent/check/update/backup", len(report), report)))[0] == 200
        kept = here.backend.local.state.checks["backup"].record
        assert kept.status == "passing"
        assert kept.output == "x" * 4096 + " ... (captured 4096 of 1500000 bytes)"


async def test_a_small_body_over_the_limit_gets_413_and_the_connection_stays_open() -> None:
    async with http_port(agent_config(limits={"kv_max_value_size": 10})) as here:
        peer = await here.connect()
        put = b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 11\r\n\r\n" + b"x" * 11
        assert (await peer.ask(put))[0] == 413
        assert (await peer.ask(put))[0] == 413


async def test_oversized_chunked_body_gets_413_and_is_not_stored() -> None:
    async with http_port(agent_config(limits={"kv_max_value_size": 10, "txn_max_req_len": 10})) as here:
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
        with contextlib.suppress(ConnectionError):
            for _ in range(40):
                peer.writer.write(b"10000\r\n" + b"x" * 65_536 + b"\r\n")
                await peer.writer.drain()
        status, headers, _ = await peer.answer()
        assert (status, headers["Connection"]) == (413, "close")
        assert here.backend.consensus.store.kv.get(b"a") is None


async def test_kv_max_value_size_applies_to_chunked_bodies() -> None:
    async with http_port(agent_config(limits={"kv_max_value_size": 10})) as here:
        peer = await here.connect()
        put = b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n"
        assert (await peer.ask(put % (10, b"x" * 10)))[2] == b"true"
        status, _, body = await peer.ask(put % (11, b"y" * 11))
        assert (status, body[:45]) == (413, b"Request body too large, max size: 10 bytes. S")
        assert (await peer.ask(b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n"))[2] == b"x" * 10


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("target", "logged"),
    [
        *((f"/v1/acl/{verb}/secret", f"/v1/acl/{verb}/<hidden>") for verb in ("info", "clone", "destroy", "update")),
        ("//v1//acl/info/secret?dc=dc1&token=secret", "//v1//acl/info/<hidden>?dc=dc1&token=<hidden>"),
        ("http://x/v1/acl/info/secret", "http://x/v1/acl/info/<hidden>"),
        ("/v1/kv/a?raw;token=secret", "/v1/kv/a?raw;token=<hidden>"),
        ("/v1/kv/acl/info/public", "/v1/kv/acl/info/public"),
    ],
)
async def test_a_token_in_the_path_of_a_legacy_acl_endpoint_or_after_a_semicolon_is_not_logged(
    caplog: pytest.LogCaptureFixture, target: str, logged: str
) -> None:
    caplog.set_level("DEBUG", logger="agent.http")
    async with http_port() as here:
        await (await here.connect()).ask(f"GET {target} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    assert f"Request finished: method=GET url={logged} from=" in caplog.text
    assert "secret" not in caplog.text


@pytest.mark.access_control
async def test_requests_are_logged_without_tokens(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG", logger="agent.http")
    async with http_port() as here:
        peer = await here.connect()
        await peer.ask(b"GET /v1/kv/a?token=secret&raw HTTP/1.1\r\nHost: x\r\n\r\n")
        await peer.ask(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
        await peer.ask(b"GET /v1/kv/a?raw&t%6fKEN=secret&%74oken=secret HTTP/1.1\r\nHost: x\r\n\r\n")
    texts = [record.getMessage() for record in caplog.records if record.name == "agent.http"]
    assert len(texts) == 3
    assert "secret" not in "".join(texts)
    assert texts[0].startswith("Request finished: method=GET url=/v1/kv/a?token=<hidden>&raw from=127.0.0.1:")
    assert " latency=" in texts[1]
