"""Floods of the worst work that clients may ask for, and what they cost the consensus of three servers."""

from __future__ import annotations

import asyncio
import json
import re
import threading
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from pyconsul.logs.loop_watchdog import MESSAGE
from tests.kit.processes import CLOCK, HTTP_PORT, AgentProcess, Cluster, raft_stats

LISTED = 80_000
"""Keys below list/, whose list has 20 MB."""
BODY_MAX = 524_288
OPERATIONS_MAX = 64
HEAD_MAX = 1_048_576
READ_BYTES = 1_048_576
SECONDS = 4.0
SETTINGS = "limits { http_max_conns_per_client = 0 }"


def get(target: str, *headers: str) -> bytes:
    return "\r\n".join([f"GET {target} HTTP/1.1", "Host: x", *headers, "", ""]).encode()


def put(target: str, body: bytes) -> bytes:
    return f"PUT {target} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def transaction() -> bytes:
    """The most operations, with the largest values that fit."""
    value = "A" * ((BODY_MAX // OPERATIONS_MAX - 100) // 4 * 4)
    return json.dumps(
        [{"KV": {"Verb": "set", "Key": f"txn/{n}", "Value": value}} for n in range(OPERATIONS_MAX)]
    ).encode()


def repeated(begin: bytes, part: bytes, end: bytes, size: int) -> bytes:
    """``part`` as often as it fits."""
    return begin + part * ((size - len(begin) - len(end)) // len(part)) + end


@dataclass(frozen=True)
class Flood:
    """``requests`` are sent in turn by each connection, without waiting for answers, which are read and dropped."""

    requests: Sequence[bytes]
    connections: int = 8


def json_flood(body: bytes) -> Flood:
    return Flood([put("/v1/txn", body), put("/v1/session/create", body), put("/v1/catalog/register", body)])


def query_flood(begin: str, part: str) -> Flood:
    query = begin + part * ((HEAD_MAX - 1000) // len(part))
    return Flood([get(f"/v1/kv/a?{query}"), get(f"/v1/health/service/a?{query}")])


FLOODS: dict[str, Flood] = {
    "small reads": Flood([get("/v1/kv/small") * 100], 64),
    "small reads, 1000 connections": Flood([get("/v1/kv/small") * 100], 1000),
    "large values": Flood([put("/v1/kv/large", b"x" * BODY_MAX)], 16),
    "list": Flood([get("/v1/kv/list/?recurse")], 4),
    "list, gzip": Flood([get("/v1/kv/list/?recurse", "Accept-Encoding: gzip")], 4),
    "names": Flood([get("/v1/kv/list/?keys")], 4),
    "names to a separator": Flood([get("/v1/kv/list/?keys&separator=/")], 4),
    "transactions": Flood([put("/v1/txn", transaction())], 8),
    "JSON of numbers": json_flood(repeated(b"[", b"0,", b"0]", BODY_MAX)),
    "JSON of objects": json_flood(repeated(b"[", b'{"A":{}},', b"{}]", BODY_MAX)),
    "JSON of brackets": json_flood(repeated(b'["', b"[", b'"]', BODY_MAX)),
    "JSON of escapes": json_flood(repeated(b'["', b"\\ud800", b'"]', BODY_MAX)),
    "JSON of names": json_flood(b"{" + b",".join(b'"%d":0' % number for number in range(100_000)) + b"}"),
    "body that is no text": json_flood(b"\xff" * BODY_MAX),
    "query of names": query_flood("a", "&a"),
    "query of escapes": query_flood("a=", "%25"),
    "query of values": query_flood("", "a=b&"),
}


class Flooding:
    """Sends a flood from a thread with a loop of its own."""

    def __init__(self, address: str, flood: Flood) -> None:
        self._address, self._flood = address, flood
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.read_bytes = self.sent_bytes = 0

    def __enter__(self) -> Flooding:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def _run(self) -> None:
        tasks = [self._loop.create_task(self._connection()) for _ in range(self._flood.connections)]
        self._loop.run_forever()
        for task in tasks:
            task.cancel()
        self._loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        self._loop.run_until_complete(asyncio.sleep(0.1))  # what was aborted is closed
        self._loop.close()

    async def _connection(self) -> None:
        while True:
            try:
                reader, writer = await asyncio.open_connection(self._address, HTTP_PORT)
            except OSError:
                await asyncio.sleep(0.1)
                continue
            sending = asyncio.ensure_future(self._send(writer))
            try:
                while piece := await reader.read(READ_BYTES):
                    self.read_bytes += len(piece)
            except OSError:
                pass  # refused: the next connection tries again
            finally:
                sending.cancel()
                writer.transport.abort()

    async def _send(self, writer: asyncio.StreamWriter) -> None:
        while True:
            for request in self._flood.requests:
                writer.write(request)
                self.sent_bytes += len(request)
                await writer.drain()
                await asyncio.sleep(0)  # answers are read meanwhile


@dataclass
class Cost:
    """Of one flood."""

    blocked_ms: int = 0
    silent_ms: int = 0
    elections: int = 0
    answered_bytes: int = 0
    where: str = ""


_UNITS = {"ms": 1.0, "s": 1000.0, "µs": 0.001, "ns": 0.0}


def contact_ms(text: str) -> float:
    """How long ago a follower heard of the leader: ``1.5s``, ``23.1ms``."""
    return sum(float(number) * _UNITS.get(unit, 0.0) for number, unit in re.findall(r"([\d.]+)(ms|s|µs|ns)", text))


def cost_of(cluster: Cluster, flood: Flood, seconds: float) -> Cost:
    """Sends the flood to the leader for so long."""
    leader, followers = cluster.leader(), cluster.followers()
    term, lines = int(raft_stats(leader)["term"]), len(leader.log().splitlines())
    cost = Cost()
    end = CLOCK.monotonic() + seconds
    with Flooding(leader.address, flood) as flooding:
        while CLOCK.monotonic() < end:
            for follower in followers:
                cost.silent_ms = max(cost.silent_ms, round(contact_ms(raft_stats(follower)["last_contact"])))
            threading.Event().wait(0.02)
        cost.answered_bytes = flooding.read_bytes
    cost.elections = int(raft_stats(followers[0])["term"]) - term
    threading.Event().wait(1.5)
    for line in leader.log().splitlines()[lines:]:
        found = re.search(MESSAGE + r": ms=(\d+) in=\"?(.*?)\"? count", line)
        if found is not None and int(found[1]) > cost.blocked_ms:
            cost.blocked_ms, cost.where = int(found[1]), found[2]
    return cost


def fill(agent: AgentProcess) -> None:
    """The keys that are listed."""
    agent.kv_put("small", b"x" * 100)
    value = "eHh4" * 40
    for begin in range(0, LISTED, 64):
        ops = [
            {"KV": {"Verb": "set", "Key": f"list/{number:08d}", "Value": value}}
            for number in range(begin, min(begin + 64, LISTED))
        ]
        answer = agent.request("PUT", "/v1/txn", json.dumps(ops).encode())
        assert answer.status == 200, answer


def costs(folder: Path, names: Sequence[str], seconds: float) -> Iterator[tuple[str, Cost]]:
    """Of each flood, one after another, on three new servers."""
    with closing(Cluster(folder, 3, ["-hcl", SETTINGS], failover=True)) as cluster:
        cluster.start()
        fill(cluster.leader())
        for name in names:
            yield name, cost_of(cluster, FLOODS[name], seconds)
