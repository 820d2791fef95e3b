"""HTTP checks, against a server that says whatever it is told to."""

import gzip
import ssl

import pytest

from pyconsul.local.check_http import run_http
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from tests.unit.local.listening import LONG_S, OK, listening, serving


@pytest.mark.parametrize(
    ("code", "status"), [("200 OK", PASSING), ("299 X", PASSING), ("429 Slow", WARNING), ("500 Broken", CRITICAL)]
)
async def test_http_2xx_is_passing_429_is_warning_and_500_is_critical(code: str, status: str) -> None:
    async with serving(f"HTTP/1.1 {code}\r\nContent-Length: 2\r\n\r\nhi".encode()) as (address, _):
        output = f"HTTP GET http://{address}/: {code} Output: hi"
        assert await run_http(CheckDefinition(http=f"http://{address}/"), LONG_S) == (status, output)


@pytest.mark.parametrize(
    ("method", "answer"),
    [
        pytest.param("GET", OK + b"Content-Length: 20\r\n\r\nabc", id="a body that is cut off"),
        pytest.param("GET", OK + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", id="missing chunks"),
        pytest.param("GET", OK + b"Content-Length: 2\r\n\r\nhi, there", id="more than was announced"),
        pytest.param("GET", OK + b"X-A: " + b"a" * 40_000 + b"\r\nContent-Length: 0\r\n\r\n", id="a long header"),
        pytest.param("GET", b"HTTP/1.1 204 None\r\nContent-Length: 2\r\n\r\nhi", id="no content with content"),
        pytest.param("HEAD", OK + b"Content-Length: 2\r\n\r\nhi", id="a body nobody asked for"),
    ],
)
async def test_http_2xx_passes_despite_a_malformed_body_or_a_long_header(method: str, answer: bytes) -> None:
    async with serving(answer) as (address, _):
        definition = CheckDefinition(http=f"http://{address}", method=method)
        assert (await run_http(definition, LONG_S))[0] == PASSING


@pytest.mark.virtual_time
async def test_http_check_whose_response_body_never_ends_passes_with_the_partial_output() -> None:
    async with serving(OK + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", hang_up=False) as (address, _):
        status, output = await run_http(CheckDefinition(http=f"http://{address}"), 1)
    assert (status, output) == (PASSING, f"HTTP GET http://{address}: 200 OK Output: abc")


@pytest.mark.parametrize("code", ["200 OK", "500 Broken"])
async def test_http_check_sends_the_password_of_its_url_but_hides_it_in_the_output(code: str) -> None:
    async with serving(f"HTTP/1.1 {code}\r\nContent-Length: 2\r\n\r\nhi".encode()) as (address, asked):
        _, output = await run_http(CheckDefinition(http=f"http://monitor:hunter2@{address}/"), LONG_S)
    assert output == f"HTTP GET http://monitor:***@{address}/: {code} Output: hi"
    assert b"Authorization: Basic bW9uaXRvcjpodW50ZXIy" in asked[0]


@pytest.mark.parametrize(
    "start", ["http://monitor:hun/ter2", "http://monitor:hun#ter2", "http://monitor:hun?ter2", "monitor:hunter2"]
)
async def test_http_check_with_an_invalid_url_shows_no_part_of_its_password(start: str) -> None:
    status, output = await run_http(CheckDefinition(http=f"{start}@127.0.0.1/up"), LONG_S)
    assert status == CRITICAL and "monitor:***@127.0.0.1/up" in output
    assert "hun" not in output and "ter2" not in output


async def test_http_check_url_without_a_host_connects_to_localhost() -> None:
    async with serving(OK + b"Content-Length: 0\r\n\r\n") as (address, asked):
        definition = CheckDefinition(http=f"http://:{address.partition(':')[2]}/up", method="POST", body="hello")
        assert (await run_http(definition, LONG_S))[0] == PASSING
    assert asked[0].startswith(b"POST /up ")
    assert b"Content-Type:" not in asked[0], "nothing that nobody asked for"


async def test_authorization_header_overrides_the_credentials_in_the_url() -> None:
    async with serving(OK + b"Content-Length: 0\r\n\r\n") as (address, asked):
        definition = CheckDefinition(http=f"http://name:word@{address}", header={"authorization": ["Bearer x"]})
        assert (await run_http(definition, LONG_S))[0] == PASSING
    assert asked[0].lower().count(b"authorization:") == 1 and b"Bearer x" in asked[0]


async def test_an_http_check_trusts_a_private_ca_of_the_system(home_made: ssl.SSLContext) -> None:
    async with serving(OK + b"Content-Length: 0\r\n\r\n", context=home_made) as (address, _):
        status, output = await run_http(CheckDefinition(http=f"https://{address}"), LONG_S)
        assert status == PASSING, output


async def test_tls_is_verified_unless_told_otherwise(untrusted: ssl.SSLContext) -> None:
    async with serving(OK + b"Content-Length: 0\r\n\r\n", context=untrusted) as (address, _):
        status, output = await run_http(CheckDefinition(http=f"https://{address}"), LONG_S)
        assert status == CRITICAL and "certificate verify failed" in output
        trusting = CheckDefinition(http=f"https://{address}", tls_skip_verify=True)
        assert (await run_http(trusting, LONG_S))[0] == PASSING


@pytest.mark.parametrize(
    "response",
    [
        b"HTTP/1.1  200 OK\nContent-Length: 2\nContent-Length: 2\nA b : c\n\td\n\nhi!",
        b"HTTP/1.1 100 Continue\r\n\r\n" + OK + b"A: b\r\n" * 200 + b"\r\nhi",
        OK + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n1;a\r\nh\r\n1\r\ni\r\n0\r\n\r\n",
        OK + b"Content-Encoding: gzip\r\n\r\n" + gzip.compress(b"h", mtime=0) + gzip.compress(b"i", mtime=0),
    ],
    ids=["sloppy", "many headers", "a length beside chunks", "gzip"],
)
async def test_unusual_http_responses_still_pass(response: bytes) -> None:
    async with serving(response) as (address, _):
        output = f"HTTP GET http://{address}: 200 OK Output: hi"
        assert await run_http(CheckDefinition(http=f"http://{address}"), LONG_S) == (PASSING, output)


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (b"", "EOF: the server closed the connection without a response"),
        (OK + b"Server: x\r\n", "unexpected EOF: the response ended within its head"),
        (b"SSH-2.0\r\n", 'malformed HTTP response "SSH-2.0"'),
        (b"HTTP/1.1 302 Found\r\nLocation: /\r\n\r\n", "stopped after 10 redirects"),
    ],
)
async def test_output_of_a_failed_check_names_the_cause_but_not_the_password_in_the_url(
    response: bytes, cause: str
) -> None:
    async with serving(response) as (address, _):
        status, output = await run_http(CheckDefinition(http=f"http://u:secret@{address}/"), LONG_S)
    assert status == CRITICAL and output.endswith(f'{address}/": {cause}') and "secret" not in output


async def test_a_close_during_the_tls_handshake_is_critical() -> None:
    async with listening(lambda reader, _: reader.read(1)) as port:
        _, output = await run_http(CheckDefinition(http=f"https://127.0.0.1:{port}", tls_skip_verify=True), LONG_S)
    assert output.endswith("tls: the server closed the connection during the handshake")


@pytest.mark.parametrize(("host", "code", "method"), [("127.0.0.1", 302, b"GET"), ("localhost", 307, b"PUT")])
async def test_authorization_and_cookie_headers_follow_a_redirect_only_to_the_same_host(
    host: str, code: int, method: bytes
) -> None:
    async with serving(OK + b"\r\n") as (there, asked):
        there = there.replace("127.0.0.1", host)
        async with serving(f"HTTP/1.1 {code} Moved\r\nLocation: http://{there}/\r\n\r\n".encode()) as (here, _):
            header = {"Authorization": ["secret"], "Cookie": ["secret"], "Host": ["web"]}
            definition = CheckDefinition(http=f"http://{here}", method="PUT", header=header)
            assert (await run_http(definition, LONG_S))[0] == PASSING
    assert asked[0].startswith(method + f" / HTTP/1.1\r\nHost: {there}\r\n".encode())
    assert asked[0].count(b"secret") == (2 if host == "127.0.0.1" else 0)


async def test_an_http_check_goes_through_the_proxy_in_the_http_proxy_environment_variable(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(OK + b"\r\n") as (proxy, asked):
        monkeypatch.setenv("HTTP_PROXY", f"u:p@{proxy}")
        monkeypatch.setenv("NO_PROXY", "other")
        for _ in range(2):
            assert (await run_http(CheckDefinition(http="http://0.0.0.0:1/up"), LONG_S))[0] == PASSING
    assert caplog.text.count("list in NO_PROXY") == 1
    assert asked[0].startswith(b"GET http://0.0.0.0:1/up ") and b"Proxy-Authorization: Basic dTpw" in asked[0]


@pytest.mark.parametrize("response", [b"", b"HTTP/1.1 403 Forbidden\r\n\r\n"])
async def test_a_failed_check_names_its_proxy_without_the_password(monkeypatch, response):
    async with serving(response) as (proxy, _):
        monkeypatch.setenv("HTTP_PROXY", f"u:s3cr3t@{proxy}")
        monkeypatch.setenv("NO_PROXY", "other")
        status, output = await run_http(CheckDefinition(http="http://0.0.0.0:1/up"), LONG_S)
        _, direct = await run_http(CheckDefinition(http=f"http://{proxy}/up"), LONG_S)
    assert status == CRITICAL and f"through the proxy {proxy} of HTTP_PROXY, unless NO_PROXY lists it" in output
    assert "s3cr3t" not in output and "PROXY" not in direct


@pytest.mark.parametrize("response", [b"", b"HTTP/1.1 429 Slow\r\nRetry-After: 0\r\n\r\n", b"HTTP/1.1 503 No\r\n\r\n"])
async def test_a_failing_http_check_sends_its_request_only_once(response: bytes) -> None:
    async with serving(response) as (address, asked):
        assert (await run_http(CheckDefinition(http=f"http://{address}"), LONG_S))[0] != PASSING
    assert len(asked) == 1


async def test_a_failed_check_of_an_ipv6_address_without_brackets_names_its_proxy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with serving(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n") as (proxy, asked):
        monkeypatch.setenv("HTTP_PROXY", proxy)
        monkeypatch.setenv("NO_PROXY", "other")
        status, output = await run_http(CheckDefinition(http="http://2001:db8::4:8080/up"), LONG_S)
    assert asked[0].startswith(b"GET http://[2001:db8::4]:8080/up ")
    assert status == CRITICAL and f"2001:db8::4 is reached through the proxy {proxy}" in output
