"""Shows how memory goes while short-lived services, keys and sessions come and go: at the leader, a follower that is
asked for all of them, and a client agent.

``--rate``: so many of each kind come and go in a second. One row a minute: the items so far, the resident memory of
the three in MB, and the share of a core that the busiest of them took.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

from compat.bench.peers import Peer, PeerProcess, Pyconsul
from compat.bench.results import Results, Table

MB = 1_048_576
LANES = 10


class WithClient(Pyconsul):
    """The last one is a client agent."""

    def commands(self, count: int) -> list[list[str]]:
        servers = super().commands(count - 1)
        address, folder = self.address(count - 1), self.folder / "client"
        return [
            *servers,
            [
                *self.program(), "agent", "-node=client", f"-data-dir={folder}", f"-bind={address}",
                f"-client={address}", f"-retry-join={self.address(0)}", "-log-level=warn",
            ],
        ]  # fmt: skip


async def ask(server: PeerProcess, requests: Iterable[tuple[str, str, bytes]]) -> list[bytes]:
    """Sends methods, paths and bodies on a new connection. Raises RuntimeError for an answer that is an error."""
    reader, writer = await asyncio.open_connection(server.address, server.http_port)
    sent = list(requests)
    for method, path, body in sent:
        writer.write(f"{method} {path} HTTP/1.1\r\nHost: c\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
    answers = []
    for method, path, _ in sent:
        head = await reader.readuntil(b"\r\n\r\n")
        size = re.search(rb"(?i)content-length: (\d+)", head)
        answers.append(await reader.readexactly(int(size[1]) if size else 0))
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(f"{method} {path}: {answers[-1].decode()}")
    writer.close()
    return answers


async def come_and_go(names: list[str], server: PeerProcess, agent: PeerProcess) -> None:
    """A session, a key that it locks, and a service of each name: they all come, then they all go."""
    created = await ask(server, (("PUT", "/v1/session/create", b'{"TTL": "60s"}') for _ in names))
    sessions = [json.loads(answer)["ID"] for answer in created]
    keys = [f"/v1/kv/short/{name}" for name in names]
    await ask(
        server, [("PUT", f"{key}?acquire={session}", b"v" * 100) for key, session in zip(keys, sessions, strict=True)]
    )
    services = [json.dumps({"Name": "short", "ID": name, "Port": 80}).encode() for name in names]
    await ask(agent, (("PUT", "/v1/agent/service/register", service) for service in services))
    await ask(server, (("GET", key, b"") for key in keys))
    await ask(server, (("DELETE", key, b"") for key in keys))
    await ask(server, (("PUT", f"/v1/session/destroy/{session}", b"") for session in sessions))
    await ask(agent, (("PUT", f"/v1/agent/service/deregister/{name}", b"") for name in names))


async def churn(
    leader: PeerProcess, follower: PeerProcess, agent: PeerProcess, minutes: int, rate: int, table: Table
) -> None:
    servers, items = (leader, follower, agent), 0
    await come_and_go(["first"], follower, agent)  # what only some work needs is loaded before anything is measured
    for minute in range(minutes + 1):
        before = [server.processor_seconds() for server in servers]
        began = time.monotonic()
        while minute and time.monotonic() < began + 60:
            second = time.monotonic()
            names = [f"{items}-{each}" for each in range(rate)]
            lanes = [names[lane::LANES] for lane in range(min(LANES, rate))]
            await asyncio.gather(*(come_and_go(lane, follower, agent) for lane in lanes))
            items += 3 * rate
            await asyncio.sleep(max(0.0, second + 1 - time.monotonic()))
        used = max(server.processor_seconds() - start for server, start in zip(servers, before, strict=True))
        table.add(str(minute), "items", items)
        for role, server in zip(("leader", "follower", "client"), servers, strict=True):
            table.add(str(minute), role, server.rss_bytes() / MB, "MB")
        table.add(str(minute), "busiest", 100 * used / 60, "%")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--minutes", type=int, default=60)
    parser.add_argument("--rate", type=int, default=30)
    parser.add_argument("--first-address", default="")


def run(arguments: argparse.Namespace, results: Results) -> None:
    Peer.first_address = arguments.first_address
    with tempfile.TemporaryDirectory() as folder:
        peer = WithClient(Path(folder))
        with peer.running(3) as (*servers, agent):
            leader = next(server for server in servers if peer.is_leader(server))
            follower = next(server for server in servers if server is not leader)
            asyncio.run(churn(leader, follower, agent, arguments.minutes, arguments.rate, results.table("minute")))
