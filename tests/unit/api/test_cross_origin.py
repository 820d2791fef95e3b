"""Requests of web pages: a stranger's may change nothing, and none may come under a stranger's name."""

import pytest

from pyconsul.api.cross_site import CrossSiteRules
from pyconsul.net.http.head import HeaderBlock

pytestmark = pytest.mark.access_control

BROWSER = "Accept-Language: en\r\nUser-Agent: Mozilla/5.0\r\n"
LOCAL = "Host: localhost:8500\r\n" + BROWSER
PLAIN_PUT = "Host: 10.0.0.1:8500\r\n" + BROWSER
"""Without TLS, browsers do not send Sec-Fetch-Site, unless the address is local."""

ALLOWED = [
    ("PUT", "Host: consul.example.com:8500\r\nUser-Agent: Go-http-client/1.1\r\n"),
    ("PUT", "Host: consul.example.com:8500\r\nUser-Agent: curl/7.88.1\r\nAccept: */*\r\n"),
    # Go, after a redirect
    ("GET", "Host: consul.example.com\r\nReferer: http://consul.example.com/v1/kv//a\r\nUser-Agent: Go\r\n"),
    # Node.js, Deno
    ("PUT", "Host: consul.example.com\r\nAccept-Language: *\r\nSec-Fetch-Mode: cors\r\nUser-Agent: node\r\n"),
    ("PUT", "Host: consul.example.com\r\nAccept-Language: *\r\nUser-Agent: Deno/2.9.6\r\nAccept-Encoding: gzip,br\r\n"),
    # The own page: by address, by names in a local network, behind a proxy with TLS, behind others
    ("PUT", f"{PLAIN_PUT}Origin: http://10.0.0.1:8500\r\n"),
    ("PUT", f"Host: [fe80::1]:8500\r\nOrigin: http://[fe80::1]:8500\r\n{BROWSER}"),
    ("PUT", f"Host: localhost:8500\r\nOrigin: http://localhost:8500\r\nSec-Fetch-Site: same-origin\r\n{BROWSER}"),
    *[
        ("PUT", f"Host: {name}:8500\r\nOrigin: http://{name}:8500\r\n{BROWSER}")
        for name in ("docker1", "docker1.lan", "docker1.node.consul", "consul.ours.example", "a.b.wild.example")
    ],
    (
        "PUT",
        f"Host: consul.example.com\r\nOrigin: https://consul.example.com\r\nSec-Fetch-Site: same-origin\r\n{BROWSER}",
    ),
    ("PUT", f"Host: 127.0.0.1:8500\r\nOrigin: https://consul.example.com\r\nSec-Fetch-Site: same-origin\r\n{BROWSER}"),
    ("PUT", f"Host: web\r\nOrigin: http://web:8080\r\n{BROWSER}"),
    ("PUT", f"Host: 127.0.0.1:8500\r\nX-Forwarded-Host: web\r\nOrigin: http://web\r\n{BROWSER}"),
    # Others may read what the browser lets them, and write if they are allowed
    ("GET", f"Host: localhost:8500\r\nOrigin: http://elsewhere.example\r\nSec-Fetch-Site: cross-site\r\n{BROWSER}"),
    (
        "PUT",
        f"Host: localhost:8500\r\nOrigin: http://consul.ours.example:80\r\nSec-Fetch-Site: cross-site\r\n{BROWSER}",
    ),
]
REFUSED = [
    ("PUT", f"{PLAIN_PUT}Origin: http://elsewhere.example\r\n", "elsewhere.example"),
    ("POST", f"{PLAIN_PUT}Origin: null\r\n", "null"),
    ("DELETE", f"{PLAIN_PUT}Origin: http://10.0.0.1:3000\r\n", "10.0.0.1"),
    ("PUT", f"{LOCAL}Origin: http://localhost:80\r\nSec-Fetch-Site: same-site\r\n", "localhost"),
    ("POST", f"{LOCAL}Sec-Fetch-Site: cross-site\r\n", ""),
    # A name that points here
    ("GET", f"Host: elsewhere.example:8500\r\n{BROWSER}", "elsewhere.example"),
    ("GET", "Host: elsewhere.example:8500\r\nAccept-Language:\r\nUser-Agent: curl/7\r\n", "elsewhere.example"),
    ("PUT", f"Host: wild.example.other.example\r\nOrigin: http://wild.example.other.example\r\n{BROWSER}", "wild"),
    ("PUT", f"Host: Elsewhere.Example.\r\nOrigin: http://elsewhere.example\r\n{BROWSER}", "elsewhere.example"),
]  # fmt: skip

RULES = CrossSiteRules(["https://consul.ours.example/", "*.wild.example", "*.consul"])


def judge(method: str, headers: str) -> str:
    """As the connection and the application do."""
    tail = HeaderBlock(f" HTTP/1.1\r\n{headers}\r\n".encode())
    return RULES.refusal(method.encode(), tail.headers) if tail.from_page else ""


@pytest.mark.parametrize(("method", "headers"), ALLOWED)
def test_api_clients_and_same_origin_requests_are_allowed(method: str, headers: str) -> None:
    assert judge(method, headers) == ""


@pytest.mark.parametrize(("method", "headers", "named"), REFUSED)
def test_cross_origin_requests_are_refused(method: str, headers: str, named: str) -> None:
    refusal = judge(method, headers)
    assert f'"{named}' in refusal
    assert "http_config.allow_pages_from" in refusal
    assert (
        CrossSiteRules(["*"]).refusal(method.encode(), HeaderBlock(f" HTTP/1.1\r\n{headers}\r\n".encode()).headers)
        == ""
    )
