"""Load from outside: ``wrk`` and ``dnsperf`` for plain rates, a small asyncio client for what they cannot do."""

import asyncio
import http.client
import os
import re
import selectors
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from compat.bench.peers import HTTPS_PORT, Peer, PeerProcess

_UNITS = {"us": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0}

DNS_PORT = 8600
RESPONSE_BYTES_MAX = 4096

X25519_ONLY = """
openssl_conf = start
[start]
ssl_conf = tls
[tls]
system_default = groups
[groups]
Groups = X25519
"""
"""OpenSSL's configuration for ``wrk``, so that all peers make the same key exchange, whatever the machine prefers."""

PUT_SCRIPT = """
math.randomseed(os.time())
local n = 0
local headers = {{ ["Content-Type"] = "application/x-www-form-urlencoded", {headers} }}
request = function()
  n = n + 1
  local value = string.format("%050d", n) .. string.rep("v", math.random(0, 100))
  return wrk.format("PUT", "{path}" .. (n % {keys}), headers, "{prefix}" .. value)
end
"""
"""Values have 100 bytes on average. Their lengths vary as real ones do, and with them the headers."""


class Rate:
    """What wrk says: requests per second and in all, latencies in seconds, answers that were errors."""

    def __init__(self, per_second: float, p50: float, p99: float, errors: int, requests: int) -> None:
        self.requests = requests
        self.per_second = per_second
        self.p50 = p50
        self.p99 = p99
        self.errors = errors

    def checked(self) -> float:
        """Requests per second. Raises RuntimeError unless all have succeeded."""
        if self.errors or not self.requests:
            raise RuntimeError(f"{self.errors} of {self.requests} requests failed")
        return self.per_second


def http_rate(
    server: PeerProcess, path: str, connections: int, seconds: float, script: str | None = None, https: bool = False
) -> Rate:
    """What ``wrk`` measures."""
    place = f"https://{server.address}:{HTTPS_PORT}" if https else f"http://{server.address}:{server.http_port}"
    url = place + path
    command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds:.0f}s", "--latency"]
    command += [f"-H{name}: {value}" for name, value in server.headers.items()]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "openssl.cnf").write_text(X25519_ONLY)
        if script is not None:
            Path(folder, "requests.lua").write_text(script)
            command += ["-s", f"{folder}/requests.lua"]
        environment = {**os.environ, "OPENSSL_CONF": f"{folder}/openssl.cnf"}
        text = subprocess.run([*command, url], env=environment, check=True, capture_output=True, text=True).stdout
    errors = sum(map(int, re.findall(r"Non-2xx or 3xx responses: (\d+)", text)))
    errors += sum(map(int, re.findall(r"(?:connect|read|write|timeout) (\d+)", text)))

    def latency(percent: int) -> float:
        found = re.search(rf"{percent}%\s+([\d.]+)(us|ms|s|m)\b", text)
        return float(found[1]) * _UNITS[found[2]] if found else float("nan")

    rate = re.search(r"Requests/sec:\s+([\d.]+)", text)
    requests = sum(map(int, re.findall(r"(\d+) requests in", text)))
    return Rate(float(rate[1]) if rate else 0.0, latency(50), latency(99), errors, requests)


def get_rate(peer: Peer, server: PeerProcess, key: str, query: str, connections: int, seconds: float) -> Rate:
    return http_rate(server, f"{peer.key_path(key)}{query}", connections, seconds)


def put_rate(
    peer: Peer, server: PeerProcess, connections: int, seconds: float, keys: int = 1000, https: bool = False
) -> Rate:
    headers = ", ".join(f'["{name}"] = "{value}"' for name, value in server.headers.items())
    prefix = peer.put_body(b"").decode()
    script = PUT_SCRIPT.format(path=peer.key_path("bench/"), keys=keys, prefix=prefix, headers=headers)
    return http_rate(server, "/", connections, seconds, script, https)


def handshake_rate(server: PeerProcess, path: str, connections: int, seconds: float) -> Rate:
    """A new TLS connection for each GET."""
    return http_rate(server, path, connections, seconds, 'wrk.headers["Connection"] = "close"', https=True)


def dns_rate(server: PeerProcess, questions: list[str], seconds: float, *options: str) -> float:
    """Answers per second over UDP by ``dnsperf``. ``questions``: texts such as ``web.service.consul SRV``, in turn."""
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as file:
        file.write("\n".join(questions) + "\n")
        file.flush()
        command = ["dnsperf", "-s", server.address, "-p", str(DNS_PORT), "-d", file.name, "-l", f"{seconds:.0f}"]
        text = subprocess.run([*command, *options], check=True, capture_output=True, text=True).stdout
    codes = re.findall(r"Response codes:\s+(.*)", text)
    if not codes or "NOERROR" not in codes[0] or "," in codes[0]:
        raise RuntimeError(f"not all questions were answered:\n{text}")
    return float(re.findall(r"Queries per second:\s+([\d.]+)", text)[0])


def fdatasync_seconds(folder: Path, count: int = 300) -> float:
    """The median of one small write and fdatasync in this folder."""
    times = []
    with tempfile.NamedTemporaryFile(dir=folder) as file:
        for _ in range(count):
            begin = time.perf_counter()
            os.write(file.fileno(), b"x" * 200)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - begin)
    return sorted(times)[len(times) // 2]


class Woken(NamedTuple):
    """Seconds. ``latency``: from the write to the last answer. ``cost``: of the server, to take and answer one read."""

    latency: float
    cost: float


def wake(peer: Peer, server: PeerProcess, watchers: int, times: int = 1) -> Woken:
    """One write wakes so many blocking reads of its key: the medians of ``times``.

    It uses bare sockets: with asyncio, reading the responses takes as much CPU time as a server needs to send them.
    """
    path, address = peer.key_path("watched"), (server.address, server.http_port)
    taken, costs = [], []
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        writer, *readers = (stack.enter_context(socket.create_connection(address, 60)) for _ in range(watchers + 1))
        for reader in readers:
            reader.setblocking(False)
            selector.register(reader, selectors.EVENT_READ)
        for number in range(times):
            server.request("PUT", path, peer.put_body(b"before %d" % number))
            request = _blocking_read(peer, server, path)
            used = server.processor_seconds()
            for reader in readers:
                reader.sendall(request)
            time.sleep(1.0 if watchers > 200 else 0.2)  # all of them wait now
            if _receive(selector, 0) and peer.name != "etcd":  # etcd sends the head of its response at once
                raise RuntimeError(f"a blocking query has returned before the write; log: {server.log}")
            begin = time.perf_counter()
            writer.sendall(_put_request(server, path, peer.put_body(b"after %d" % number)))
            answered: set[int] = set()
            while len(answered) < watchers:
                if not (ready := _receive(selector, 60)):
                    raise RuntimeError(f"only {len(answered)} of {watchers} queries have woken; log: {server.log}")
                answered.update(ready)
            taken.append(time.perf_counter() - begin)
            writer.recv(RESPONSE_BYTES_MAX)
            costs.append((server.processor_seconds() - used) / watchers)
    return Woken(statistics.median(taken), statistics.median(costs))


def _receive(selector: selectors.BaseSelector, seconds_max: float) -> list[int]:
    """Discards what has arrived. Returns the descriptors that had data."""
    return [key.fd for key, _ in selector.select(seconds_max) if os.read(key.fd, RESPONSE_BYTES_MAX)]


def _head(server: PeerProcess, method: str, path: str) -> str:
    headers = "".join(f"{name}: {value}\r\n" for name, value in server.headers.items())
    return f"{method} {path} HTTP/1.1\r\nHost: bench\r\n{headers}"


def _put_request(server: PeerProcess, path: str, body: bytes) -> bytes:
    head = _head(server, "PUT", path) + "Content-Type: application/x-www-form-urlencoded\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


def _blocking_read(peer: Peer, server: PeerProcess, path: str) -> bytes:
    """The request that waits until what is there changes."""
    if peer.name == "etcd":
        query = "?wait=true"
    else:
        connection = http.client.HTTPConnection(server.address, server.http_port, timeout=10)
        connection.request("GET", path, headers=server.headers)
        query = f"?index={connection.getresponse().headers['X-Consul-Index']}&wait=60s"
        connection.close()
    return _head(server, "GET", path + query).encode() + b"\r\n"


async def fill(peer: Peer, server: PeerProcess, prefix: str, count: int, value: bytes) -> None:
    """Writes so many keys."""
    body = peer.put_body(value)
    await put_all(server, count, lambda number: (peer.key_path(f"{prefix}{number:07d}"), body))


async def put_all(
    server: PeerProcess,
    count: int,
    request: Callable[[int], tuple[str, bytes]],
    connections: int = 8,
    pipelined: int = 64,
) -> None:
    """Sends so many requests, a window of them on each connection. ``request``: path and body by number."""

    async def some(numbers: range) -> None:
        reader, writer = await asyncio.open_connection(server.address, server.http_port)
        for begin in range(numbers.start, numbers.stop, pipelined):
            window = range(begin, min(begin + pipelined, numbers.stop))
            for path, body in map(request, window):
                writer.write(_put_request(server, path, body))
            for _ in window:
                answer = await reader.readuntil(b"\r\n\r\n")
                size = re.search(rb"(?i)content-length: (\d+)", answer)
                said = await reader.readexactly(int(size[1]) if size else 0)
                if not answer.startswith(b"HTTP/1.1 20"):
                    raise RuntimeError(f"{request(begin)[0]}: {said.decode()}")
        writer.close()

    share = -(-count // connections)
    await asyncio.gather(*(some(range(part, min(part + share, count))) for part in range(0, count, share)))
