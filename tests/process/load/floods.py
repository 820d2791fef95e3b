"""Floods of the worst work that clients may ask for, and whether they cause elections among three servers."""

import asyncio
import json
import threading
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from tests.kit.processes import HTTP_PORT, AgentProcess, Cluster, raft_stats

LISTED = 80_000
"""Keys below list/, whose list has 20 MB."""
BODY_MAX = 524_288
OPERATIONS_MAX = 64
HEAD_MAX = 1_048_576
READ_BYTES = 1_048_576
RECOVERY_SECONDS = 1.5
"""The pause between two floods, in which the leader finishes the requests that it has accepted."""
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
        self.sent_bytes = 0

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
                while await reader.read(READ_BYTES):
                    pass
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


def causes_election(cluster: Cluster, flood: Flood, seconds: float) -> bool:
    """Floods the leader for so long, and returns whether a follower has seen a new term meanwhile."""
    leader, followers = cluster.leader(), cluster.followers()
    term = int(raft_stats(leader)["term"])
    with Flooding(leader.address, flood):
        threading.Event().wait(seconds)
    has_new_term = int(raft_stats(followers[0])["term"]) != term
    threading.Event().wait(RECOVERY_SECONDS)
    return has_new_term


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


def floods_with_elections(folder: Path, names: Sequence[str], seconds: float) -> list[str]:
    """Sends the floods to three new servers, one after another. Returns those that have caused an election."""
    with closing(Cluster(folder, 3, ["-hcl", SETTINGS], failover=True)) as cluster:
        cluster.start()
        fill(cluster.leader())
        return [name for name in names if causes_election(cluster, FLOODS[name], seconds)]
