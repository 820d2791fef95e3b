"""Checks of odd servers and URLs, each with the status that Consul gives it.

No case needs a resolver: names other than ``localhost`` go to a proxy, and ``0.0.0.0`` is this machine without being
loopback for the rules about proxies.
"""

import gzip
import socket
import struct
from dataclasses import replace
from typing import Any

from compat.real_consul.odd_servers import OK, Authority, Case, Reply

CRITICAL = "critical"
URL = "http://127.0.0.1:PORT"
SECURE = "https://127.0.0.1:PORT/"
HEAD = b"HTTP/1.1 200 OK\r\n"
CHUNKED = HEAD + b"Transfer-Encoding: chunked\r\n\r\n"
ZIPPED = HEAD + b"Content-Encoding: gzip\r\n\r\n"
SECRETS = {"Authorization": ["Bearer a"], "Cookie": ["c=1"], "X-Key": ["k"], "Content-Type": ["text/x"]}
SOON = {"Timeout": "2s"}
CASE_OF_NAMES = "Consul sends its own header beside one whose name is in lower case"

AGENTS_CA = Authority("agents")


def says(reply: Reply, status: str = "passing", cause: str = "", differs: str = "", **fields: Any) -> Case:
    return Case({"HTTP": f"{URL}/", **fields}, status, {"": reply}, cause=cause, differs=differs)


def asks(url: str, status: str = "passing", cause: str = "", differs: str = "", **fields: Any) -> Case:
    return Case({"HTTP": url, **fields}, status, cause=cause, differs=differs)


def moved(location: str, code: int = 302) -> bytes:
    return f"HTTP/1.1 {code} Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n".encode()


def redirects(location: str, code: int = 302, status: str = "passing", start: str = URL, **fields: Any) -> Case:
    return Case({"HTTP": f"{start}/a/old?q=1", **fields}, status, {"/old?q=1 ": moved(location, code)})


def chain(count: int, status: str) -> Case:
    return Case({"HTTP": f"{URL}/0"}, status, {f"/{at} ": moved(f"/{at + 1}") for at in range(count)})


def secured(status: str = "passing", cause: str = "", check: Any = None, **tls: Any) -> Case:
    return Case({"HTTP": SECURE, **(check or {})}, status, tls=tls, cause=cause)


def named(name: str, certified: str, status: str = "passing") -> Case:
    return Case({"HTTP": SECURE, "TLSServerName": name}, status, tls={"names": [certified]})


def then_silence(data: bytes) -> Reply:
    return lambda connection: (connection.sendall(data), connection.recv(1))


def then_reset(data: bytes) -> Reply:
    linger = struct.pack("ii", 1, 0)
    return lambda to: (to.sendall(data), to.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger))


def byte_by_byte(connection: socket.socket) -> None:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for byte in CHUNKED + b"2\r\nhi\r\n0\r\n\r\n":
        connection.sendall(bytes([byte]))


def endless(connection: socket.socket) -> None:
    connection.sendall(HEAD + b"\r\n")
    while True:
        connection.sendall(b"x" * 65_536)


RESPONSES = {
    **{f"status {code}": says(b"HTTP/1.1 %d X\r\n\r\n" % code) for code in (200, 204, 226, 299)},
    **{f"status {code}": says(b"HTTP/1.1 %d X\r\n\r\n" % code, CRITICAL) for code in (101, 300, 304, 401, 503, 999)},
    "status 429": says(b"HTTP/1.1 429 Slow\r\nRetry-After: 9\r\n\r\nlater", "warning"),
    "status 099": says(b"HTTP/1.1 099 X\r\n\r\n", CRITICAL),
    "status of four digits": says(b"HTTP/1.1 2000 OK\r\n\r\n", CRITICAL, "status code"),
    "status joined to its reason": says(b"HTTP/1.1 200OK\r\n\r\n", CRITICAL, "status code"),
    "no reason": says(b"HTTP/1.1 200\r\n\r\n"),
    "empty reason": says(b"HTTP/1.1 200 \r\n\r\n"),
    "reason in Latin-1": says(b"HTTP/1.1 200 Tr\xe8s bien\r\n\r\n"),
    "two blanks in the status line": says(b"HTTP/1.1  200  OK\r\n\r\n"),
    "a tab in the status line": says(b"HTTP/1.1\t200 OK\r\n\r\n", CRITICAL, "malformed"),
    **{f"HTTP/{each}": says(b"HTTP/%b 200 OK\r\n\r\nhi" % each.encode()) for each in ("0.9", "1.0", "1.2", "2.0")},
    "HTTP/2 as text": says(b"HTTP/2 200 OK\r\n\r\n", CRITICAL, "malformed"),
    "version in lower case": says(b"http/1.1 200 OK\r\n\r\n", CRITICAL, "malformed"),
    "an empty line first": says(b"\r\n" + OK, CRITICAL, "malformed"),
    "a body alone": says(b"OK\n", CRITICAL, '"OK"'),
    "a body alone, without a line end": says(b"OK", CRITICAL, '"OK"'),
    "another protocol": says(b"SSH-2.0-OpenSSH_9.2\r\n", CRITICAL, "SSH-2.0"),
    "no response": says(b"", CRITICAL, "closed the connection"),
    "a reset": says(then_reset(b""), CRITICAL, "reset"),
    "silence": says(then_silence(b""), CRITICAL, "deadline exceeded", **SOON),
    "a head that is cut off": says(HEAD + b"Server: x\r\n", CRITICAL, "within its head"),
    "a status line alone": says(HEAD, CRITICAL, "within its head"),
    "a head that stalls": says(then_silence(HEAD), CRITICAL, "deadline exceeded", **SOON),
    "bare LF": says(b"HTTP/1.1 200 OK\nContent-Length: 2\n\nhi"),
    "mixed line ends": says(b"HTTP/1.1 200 OK\nA: b\r\n\nhi"),
    "bare CR": says(b"HTTP/1.1 200 OK\rA: b\r\rhi", CRITICAL),
    "CR twice": says(HEAD + b"A: b\r\r\n\r\n", CRITICAL, "malformed"),
    "100 first": says(b"HTTP/1.1 100 Continue\r\n\r\n" + OK),
    "102 and 103 first": says(b"HTTP/1.1 102 P\r\n\r\nHTTP/1.1 103 E\r\nLink: </a>\r\nContent-Length: 9\r\n\r\n" + OK),
    "100 alone": says(b"HTTP/1.1 100 Continue\r\n\r\n", CRITICAL, "EOF"),
    "a folded header": says(HEAD + b"A: b\r\n\tc\r\n d\r\nContent-Length:\r\n 2\r\n\r\nhi, there"),
    "a folded first header": says(HEAD + b" A: b\r\n\r\n", CRITICAL, "malformed"),
    "a line of blanks": says(HEAD + b"A: b\r\n  \r\n\r\nhi"),
    "a blank in a name": says(HEAD + b"Powered By: x\r\n\r\nhi"),
    "a blank before the colon": says(HEAD + b"Content-Length : 1\r\n\r\nhi"),
    "a header without a colon": says(HEAD + b"nonsense\r\n\r\n", CRITICAL, "nonsense"),
    "a header without a name": says(HEAD + b": x\r\n\r\n", CRITICAL, "malformed"),
    "a header without a value": says(HEAD + b"A:\r\n\r\n"),
    "brackets in a name": says(HEAD + b"A[0]: x\r\n\r\n", CRITICAL, "malformed"),
    "Latin-1 in a value": says(HEAD + b"A: gr\xfcn\r\n\r\n"),
    "a zero byte in a value": says(HEAD + b"A: a\0b\r\n\r\n", CRITICAL, "malformed"),
    "two status lines": says(HEAD + HEAD + b"\r\n", CRITICAL, "malformed"),
    "5000 headers": says(HEAD + b"Set-Cookie: a=b\r\n" * 5000 + b"\r\n"),
    "a header of 2 MB": says(HEAD + b"A: " + b"a" * 2_000_000 + b"\r\n\r\n"),
    "a header of 11 MB": says(HEAD + b"A: " + b"a" * 11_000_000 + b"\r\n\r\n", CRITICAL, "exceeded"),
    "the length twice": says(HEAD + b"Content-Length: 2\r\ncontent-length:2 \r\n\r\nhi"),
    "two lengths": says(HEAD + b"Content-Length: 2\r\nContent-Length: 3\r\n\r\nhi", CRITICAL, "Content-Length"),
    "a list of lengths": says(HEAD + b"Content-Length: 2, 2\r\n\r\nhi", CRITICAL, "Content-Length"),
    "a negative length": says(HEAD + b"Content-Length: -1\r\n\r\nhi", CRITICAL, "Content-Length"),
    "a length with a sign": says(HEAD + b"Content-Length: +2\r\n\r\nhi", CRITICAL, "Content-Length"),
    "an empty length": says(HEAD + b"Content-Length:\r\n\r\nhi", differs="Consul shows no body"),
    "a length with zeros": says(HEAD + b"Content-Length: 002\r\n\r\nhi"),
    "less than the length": says(HEAD + b"Content-Length: 20\r\n\r\nhi"),
    "more than the length": says(OK + b", there"),
    "a length beside chunks": says(HEAD + b"Content-Length: 1\r\n" + CHUNKED[17:] + b"2\r\nhi\r\n0\r\n\r\n"),
    "chunks with extensions and trailers": says(CHUNKED + b"1;a=b\r\nh\r\n01 \r\ni\r\n0\r\nA: b\r\n\r\n"),
    "chunks that are none": says(CHUNKED + b"hello\r\n"),
    "chunks without an end": says(CHUNKED + b"2\r\nhi\r\n"),
    "a chunk that is too long": says(CHUNKED + b"2\r\nhi, there\r\n0\r\n\r\n"),
    "chunks in HTTP/1.0": says(b"HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nhi"),
    "Chunked": says(HEAD + b"Transfer-Encoding: Chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n"),
    "chunked twice": says(HEAD + b"Transfer-Encoding: chunked\r\n" * 2 + b"\r\n0\r\n\r\n", CRITICAL, "encoding"),
    "identity": says(HEAD + b"Transfer-Encoding: identity\r\n\r\nhi", CRITICAL, "identity"),
    "byte by byte": says(byte_by_byte),
    "gzip": says(ZIPPED + gzip.compress(b"hello")),
    "gzip in two members": says(ZIPPED + gzip.compress(b"hel") + gzip.compress(b"lo")),
    "gzip that is none": says(ZIPPED + b"hello, this is plain"),
    "gzip of 5 MB": says(ZIPPED + gzip.compress(b"x" * 5_000_000 + b"end")),
    "an unknown encoding": says(HEAD + b"Content-Encoding: br\r\n\r\nhi"),
    "a body of 3 MB": says(HEAD + b"\r\n" + b"x" * 3_000_000 + b"end"),
    "an endless body": says(endless, **SOON),
    "a body that stalls": says(then_silence(HEAD + b"\r\nhi"), **SOON),
    "a connection that stays open": says(then_silence(OK)),
    "204 on a connection that stays open": says(then_silence(b"HTTP/1.1 204 None\r\n\r\n")),
    "a reset after the response": says(then_reset(OK)),
    "a body after HEAD": says(OK, Method="HEAD"),
    "a body that is no UTF-8": says(HEAD + b"\r\n\xff\xfe\0"),
}

REQUESTS = {
    "no path": asks(URL),
    "a query without a path": asks(f"{URL}?a=b"),
    "an empty query": asks(f"{URL}/a?"),
    "a fragment": asks(f"{URL}/a#b?c"),
    "blanks and umlauts in the path": asks(f"{URL}/my queue/gr\u00fcn"),
    "signs in the path": asks(f"{URL}/{{a}}|^`\"<>\\[!*()'$&+,;=:@~]"),
    "signs that may stay in the path": asks(f"{URL}/[!*()'$&+,;=:@~]"),
    "escapes in the path": asks(f"{URL}/api/%2F/%2f%41%25"),
    "escapes beside a blank": asks(f"{URL}/api/%2F/a b%3F%ff"),
    "a percent sign in the path": asks(f"{URL}/100%", CRITICAL, "%25"),
    "dots and doubled slashes": asks(f"{URL}//a/./b/../c"),
    "signs in the query": asks(f'{URL}/?a=%2F&b={{"x":"\u00fc"}}|%zz+;'),
    "a blank in the query": asks(f"{URL}/?a=b c"),
    "a line end in the URL": asks(f"{URL}/a\n", CRITICAL, "control character"),
    "a blank before the URL": asks(f" {URL}/", CRITICAL, "http://"),
    "a blank after the port": asks(f"{URL} ", CRITICAL, "invalid port"),
    "no scheme": asks("127.0.0.1:PORT/up", CRITICAL, "http://"),
    "no scheme before a name": asks("localhost:PORT/up", CRITICAL, "http://"),
    "another scheme": asks("tcp://127.0.0.1:PORT", CRITICAL, '"tcp"'),
    "the scheme in capitals": asks("HTTP://127.0.0.1:PORT/"),
    "one slash": asks("http:/127.0.0.1:PORT/", CRITICAL, "no Host"),
    "a port alone": asks("http://:PORT/", differs="Consul sends a Host without a host"),
    "a port by name": asks("http://127.0.0.1:http/", CRITICAL, "invalid port"),
    "too large a port": asks("http://127.0.0.1:70000/", CRITICAL, "invalid port"),
    "localhost": asks("http://localhost:PORT/"),
    "a user alone": asks("http://u@127.0.0.1:PORT/"),
    "a password alone": asks("http://:p@127.0.0.1:PORT/"),
    "a password with escapes": asks("http://u%40x:gr%C3%BCn%E2%82%AC%3A%2F@127.0.0.1:PORT/"),
    "a password with signs": asks("http://u:a@b:c!$@127.0.0.1:PORT/"),
    "a password with an umlaut": asks("http://u:gr\u00fcn@127.0.0.1:PORT/", CRITICAL, "u:***@"),
    "a password and a header": asks("http://u:p@127.0.0.1:PORT/", Header={"Authorization": ["Bearer a"]}),
    **{f"{each} without a body": asks(URL, Method=each) for each in ("POST", "PATCH", "DELETE", "OPTIONS", "get")},
    **{f"{each} with a body": asks(URL, Method=each, Body="gr\u00fcn") for each in ("GET", "POST", "PURGE")},
    "a large body": asks(URL, Method="PUT", Body="x" * 100_000),
    "a blank in the method": asks(URL, CRITICAL, "invalid method", Method="GET "),
    "given headers": asks(URL, Header={"Host": ["a.test"], "User-Agent": ["u"], "Accept": ["a", "b"], "x-a": [" 1 "]}),
    "empty headers": asks(URL, Header={"Host": [""], "User-Agent": [""], "Accept": [], "X-A": [""], "X-B": []}),
    "headers in lower case": asks(URL, differs=CASE_OF_NAMES, Header={"host": ["a.test"], "user-agent": ["u"]}),
    "headers about framing": asks(URL, Body="a", Header={"Content-Length": ["9"], "Transfer-Encoding": ["chunked"]}),
    "keep-alive": asks(URL, Header={"Connection": ["keep-alive"]}),
    "close": asks(URL, Header={"Connection": ["Close"]}),
    "an upgrade": asks(URL, Header={"Connection": ["Upgrade"], "Upgrade": ["websocket"]}),
    "a range": asks(URL, Header={"Range": ["bytes=0-1"]}),
    "an encoding": asks(URL, Header={"Accept-Encoding": ["identity"]}),
    "an expectation": asks(URL, Method="POST", Body="a", Header={"Expect": ["100-continue"]}),
    "an umlaut in headers": asks(URL, Header={"X-A": ["gr\u00fcn"], "Host": ["gr\u00fcn.test:80"]}),
    "a line end in a header": asks(URL, CRITICAL, '"X-A"', Header={"X-A": ["a\nX-B: b"]}),
    "a colon in a header's name": asks(URL, CRITICAL, '"X-A:"', Header={"X-A:": ["a"]}),
}

IPV6 = {
    "IPv6": Case({"HTTP": "http://[::1]:PORT/"}, host="::1"),
    "IPv6 with TLS": Case({"HTTP": "https://[0:0::1]:PORT/"}, host="::1", tls={"names": ["::1"]}),
    "IPv6 by TCP": Case({"TCP": "[::1]:PORT"}, host="::1"),
    "IPv6 without brackets": Case({"TCP": "::1:PORT"}, CRITICAL, host="::1", cause="brackets"),
    "IPv4 as IPv6": asks("http://[::ffff:127.0.0.1]:PORT/"),
    "any IPv6 address": Case({"TCP": "[::]:PORT"}),
}

REDIRECTS = {
    **{
        f"{code} after {method}": redirects("/new", code, Method=method, Body="b" * (method != "HEAD"), Header=SECRETS)
        for code in (301, 302, 303, 307, 308)
        for method in ("GET", "HEAD", "POST", "PUT")
    },
    **{f"{code} with a location": redirects("/new", code, CRITICAL) for code in (300, 304, 305)},
    **{f"{code} without a location": says(b"HTTP/1.1 %d X\r\n\r\nhi" % code, CRITICAL) for code in (302, 307)},
    "201 with a location": redirects("/new", 201),
    **{
        f"to {each}": redirects(each)
        for each in ("new", "../../new/.", "./b//c/..", "?q=2", "/my new/gr\u00fcn?a=\u00fc", "/a%2Fb?c=%2F#d", "/a:b")
    },
    "to a percent sign": redirects("/100%", status=CRITICAL),
    "to another scheme": redirects("ftp://127.0.0.1/", status=CRITICAL),
    "to another port": redirects("http://127.0.0.1:OTHER/a/../new", Header=SECRETS),
    "to another host": redirects("http://localhost:OTHER/", Header=SECRETS),
    "to a host without a scheme": redirects("//localhost:OTHER/", Header={"Host": ["a.test"]}),
    "to a subdomain": redirects("http://a.web.test:PORT/", start="http://web.test:PORT", Header=SECRETS),
    "to the parent domain": redirects("http://web.test:PORT/", start="http://a.web.test:PORT", Header=SECRETS),
    "to a similar domain": redirects("http://aweb.test:PORT/", start="http://web.test:PORT", Header=SECRETS),
    "a given host, relative": redirects("/new", Header={"Host": ["a.test"]}),
    "a given host, absolute": redirects(f"{URL}/new", Header={"Host": ["a.test"], **SECRETS}),
    "a given referer": redirects("/new", Header={"Referer": ["r"]}),
    "a password, relative": redirects("/new", start="http://u:p@127.0.0.1:PORT"),
    "a password, absolute": redirects(f"{URL}/new", start="http://u:p@127.0.0.1:PORT"),
    "to a password": redirects("http://u:p@127.0.0.1:PORT/new"),
    "not followed": redirects("/new", status=CRITICAL, DisableRedirects=True),
    "away and back": Case(
        {"HTTP": f"{URL}/1", "Header": SECRETS},
        replies={"/1 ": moved("http://localhost:OTHER/2"), "/2 ": moved(f"{URL}/3")},
    ),
    "302, then 307": Case(
        {"HTTP": f"{URL}/1", "Method": "POST", "Body": "b"}, replies={"/1 ": moved("/2"), "/2 ": moved("/3", 307)}
    ),
    "a cookie is not returned": Case({"HTTP": f"{URL}/1"}, replies={"/1 ": moved("/2\r\nSet-Cookie: a=b")}),
    "two locations": Case({"HTTP": f"{URL}/1"}, replies={"/1 ": moved("/2\r\nlocation: /3")}),
    "to HTTPS": Case(
        {"HTTP": "http://127.0.0.1:OTHER/old", "Header": SECRETS}, replies={"/old": moved(SECURE, 301)}, tls={}
    ),
    "from HTTPS": Case({"HTTP": f"{SECURE}old"}, replies={"/old": moved("http://127.0.0.1:OTHER/")}, tls={}),
    "9 redirects": chain(9, "passing"),
    "10 redirects": chain(10, CRITICAL),
    "a loop": says(moved("/"), CRITICAL, "10 redirects"),
}  # fmt: skip

SKIP = {"TLSSkipVerify": True}
H2 = {"alpn": ["h2"]}

TLS = {
    "TLS": secured(),
    "TLS by name": secured(check={"HTTP": "https://localhost:PORT/", "Header": {"Host": ["a.test"]}}),
    "TLS 1.2": secured(version="TLSv1_2"),
    "TLS 1.1": secured(CRITICAL, "tls: ", version="TLSv1_1", check=SKIP),
    "RSA of 1024 bits": secured(rsa_bits=1024),
    "RSA of 1024 bits in TLS 1.2": secured(rsa_bits=1024, version="TLSv1_2"),
    **{
        each: replace(secured(rsa_bits=1024, version="TLSv1_2", ciphers=each), needs_old_go="ECDHE" not in each)
        for each in ("AES128-SHA", "AES256-GCM-SHA384", "ECDHE-RSA-AES256-SHA", "ECDHE-RSA-CHACHA20-POLY1305")
    },
    "expired": secured(CRITICAL, "expired", day=-5),
    "not yet valid": secured(CRITICAL, "not yet valid", day=5),
    "expired, not verified": secured(day=-5, names=["other"], check=SKIP),
    "an intermediate CA": secured(chain="sent"),
    "an intermediate CA is missing": secured(CRITICAL, "issuer", chain="missing"),
    "an unknown CA": secured(CRITICAL, "issuer", authority=AGENTS_CA),
    "a certificate for clients": secured(CRITICAL, "purpose", for_clients=True),
    "a client certificate is demanded": secured(CRITICAL, clients=AGENTS_CA),
    "another name": Case({"HTTP": SECURE}, CRITICAL, tls={"names": ["a.test"]}, cause="a.test, not 127.0.0.1"),
    "a common name alone": Case(
        {"HTTP": "https://localhost:PORT/"}, CRITICAL, tls={"names": [], "common_name": "localhost"}
    ),
    "a server name": named("A.test", "a.TEST"),
    "a server name with a dot": named("a.test.", "a.test"),
    "an address as the server name": named("127.0.0.9", "127.0.0.9"),
    "a wildcard": named("a.web.test", "*.web.test"),
    "a wildcard for an underscore": named("my_app.web.test", "*.web.test"),
    "a wildcard below the top": named("web.consul", "*.consul"),
    "a wildcard for two labels": named("a.b.web.test", "*.web.test", CRITICAL),
    "a wildcard for no label": named("web.test", "*.web.test", CRITICAL),
    "a wildcard within a label": named("web1.a.test", "web*.a.test", CRITICAL),
    "HTTPS to HTTP": asks(SECURE, CRITICAL, "plain HTTP"),
    "HTTP to HTTPS": Case({"HTTP": URL}, CRITICAL, tls={}),
    "closed in the handshake": Case({"HTTP": SECURE}, CRITICAL, {"": b""}, reads=False, cause="handshake"),
    "a body until TLS ends abruptly": Case({"HTTP": SECURE}, replies={"": HEAD + b"\r\n" + b"x" * 500_000}, tls={}),
}  # fmt: skip

GRPC_TLS = {"GRPC": "127.0.0.1:PORT/db", "GRPCUseTLS": True}

OTHER_KINDS = {
    "TCP": Case({"TCP": "localhost:PORT"}),
    "TCP without a host": Case({"TCP": ":PORT"}),
    "TCP without a port": Case({"TCP": "127.0.0.1"}, CRITICAL, cause="missing port"),
    "TCP with a URL": Case({"TCP": URL}, CRITICAL, cause="URL"),
    "TCP with a blank": Case({"TCP": "127.0.0.1:PORT "}, CRITICAL, cause="unknown port"),
    "TCP with an unknown name of a port": Case({"TCP": "127.0.0.1:nothing"}, CRITICAL, cause="unknown port"),
    "TCP with a bad host": Case({"TCP": "a..b:PORT"}, CRITICAL, cause="no such host"),
    "TCP with a port by name": Case({"TCP": "AGENT:HTTPS"}, CRITICAL, cause="refused"),
    "gRPC": Case({"GRPC": "127.0.0.1:PORT", "TLSServerName": "web.test"}, speaks_h2=True),
    "gRPC with TLS": Case(GRPC_TLS, tls=H2),
    "gRPC with a server name": Case({**GRPC_TLS, "TLSServerName": "web.test"}, tls=H2),
    "gRPC with another name": Case({**GRPC_TLS, "TLSServerName": "a.test"}, CRITICAL, tls=H2, cause="not a.test"),
    "gRPC with TLS without ALPN": Case({**GRPC_TLS, **SKIP}, tls={}, speaks_h2=True),
    "gRPC to HTTP/1": Case({"GRPC": "127.0.0.1:PORT"}, CRITICAL, {"": OK}, reads=False),
    "ping": Case({"H2PING": "127.0.0.1:PORT", "H2PingUseTLS": False}, speaks_h2=True),
    "ping with TLS": Case({"H2PING": "localhost:PORT"}, tls={**H2, "rsa_bits": 1024}),
    "ping of an unknown CA": Case({"H2PING": "localhost:PORT"}, CRITICAL, tls={**H2, "authority": AGENTS_CA}),
    "a script that times out": Case({"Args": ["sh", "-c", "echo wait; sleep 60"], **SOON}, CRITICAL, cause="\n\nwait"),
}

PROXIED = {
    "by proxy": asks("http://u:p@web.test:PORT/a b?c"),
    "by proxy with a given host": asks("http://web.test:PORT/", Header={"Host": ["a.test:PORT"]}),
    "by proxy to an international name": asks("http://gr\u00fcn.test:PORT/"),
    "by proxy with TLS": Case({"HTTP": "https://web.test:PORT/", "TLSServerName": "localhost"}, tls={}),
    "not by proxy": asks("http://0.0.0.0:PORT/"),
}

WITH_SYSTEM_CAS = {
    **RESPONSES, **REQUESTS, **REDIRECTS, **TLS, **OTHER_KINDS, **PROXIED,
    "the proxy refuses": asks("https://forbidden.test:PORT/", CRITICAL, "403 Forbidden"),
    "gRPC by proxy": Case({"GRPC": "web.test:PORT"}, speaks_h2=True),
    "gRPC by proxy with TLS": Case({**GRPC_TLS, "GRPC": "web.test:PORT"}, tls=H2),
}  # fmt: skip
"""For agents that trust the authority of the test, and use an HTTP proxy."""

MUTUAL = {"authority": AGENTS_CA, "clients": AGENTS_CA, "names": ["node", "localhost"]}

WITH_AGENT_TLS = {
    "both sides": secured(**MUTUAL),
    "both sides, not verified": secured(check=SKIP, clients=AGENTS_CA),
    "a server name": secured(check={"TLSServerName": "localhost"}, **MUTUAL),
    "the node's name is expected": secured(CRITICAL, "not node", authority=AGENTS_CA),
    "the system's CAs do not count": Case({"HTTP": SECURE}, CRITICAL, tls={"names": ["node"]}, cause="issuer"),
    "RSA of 1024 bits": secured(rsa_bits=1024, **MUTUAL),
    "gRPC": Case(GRPC_TLS, tls=MUTUAL | H2),
    "ping": Case({"H2PING": "127.0.0.1:PORT"}, tls=MUTUAL | H2),
    "by a proxy with TLS": asks("http://web.test:PORT/", TLSServerName="localhost"),
    "by SOCKS": Case({"HTTP": "https://web.test:PORT/"}, tls=MUTUAL),
    "by SOCKS to an address": Case({"HTTP": "https://0.0.0.0:PORT/"}, tls=MUTUAL),
}
"""For agents with ``enable_agent_tls_for_checks``, a proxy with TLS for HTTP, and a SOCKS proxy for HTTPS."""
