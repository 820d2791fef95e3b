"""Shows what one change under a watched prefix costs: by stream, by blocking query, and by etcd's watch.

One server of each peer; etcd if it is installed. A change is written when every watcher has the one before, and the
run fails if one does not get it. CPU time is the server's, less what it takes meanwhile when idle.
``--limits`` shows many streams, and streams that are never read.
"""

import argparse
import asyncio
import base64
import json
import random
import shutil
import statistics
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from compat.bench.peers import PeerProcess, Pyconsul, peer_makers
from compat.bench.results import Results, Table
from compat.bench.watchers import BlockingQuery, CompressedBlockingQuery, EtcdWatch, Stream, Watcher
from pyconsul.logs.loop_watchdog import MESSAGE as BLOCKED
from pyconsul.testing.processes import blocked_ms

PREFIX = "watched/"
ETCD_PORT = 2379
TRANSACTION_KEYS = 64
CHANGES_MIN = 5
DEADLINE_S = 120.0
BLOCKING: dict[str, type[Watcher]] = {"blocking query": BlockingQuery, "blocking query, gzip": CompressedBlockingQuery}
KINDS = {"pyconsul": {"stream": Stream, **BLOCKING}, "etcd": {"gRPC watch": EtcdWatch}}
STALLED_READERS, STALLED_MB, STALLED_VALUE_BYTES = 100, 100, 100_000


class Cost(NamedTuple):
    """Of one change. ``latency``: from the start of the write to the last watcher, the median. ``idle``: of a core."""

    changes: int
    bytes: float
    cpu: float
    latency: float
    idle: float

    def add_to(self, table: Table, row: str) -> None:
        table.add(row, "changes", self.changes)
        table.add(row, "bytes", self.bytes)
        table.add(row, "CPU", self.cpu * 1e3, "ms")
        table.add(row, "until the last watcher", self.latency * 1e3, "ms")
        table.add(row, "idle CPU", self.idle * 100, "%")


def new_value() -> bytes:
    return random.randbytes(50).hex().encode()


def write(server: PeerProcess, values: dict[str, bytes]) -> None:
    """In one request. etcd's goes to its JSON gateway."""

    def text(data: bytes) -> str:
        return base64.b64encode(data).decode()

    if server.http_port == ETCD_PORT:
        puts = [{"requestPut": {"key": text(key.encode()), "value": text(value)}} for key, value in values.items()]
        status, body = server.request("POST", "/v3/kv/txn", json.dumps({"success": puts}).encode())
    else:
        sets = [{"KV": {"Verb": "set", "Key": key, "Value": text(value)}} for key, value in values.items()]
        status, body = server.request("PUT", "/v1/txn", json.dumps(sets).encode())
    if status != 200:
        raise RuntimeError(f"a write failed with {status}: {body.decode()}")


def fill(server: PeerProcess, keys: int) -> None:
    for first in range(0, keys, TRANSACTION_KEYS):
        numbers = range(first, min(first + TRANSACTION_KEYS, keys))
        write(server, {f"{PREFIX}{number:07}": new_value() for number in numbers})


async def busy_share(server: PeerProcess, seconds: float) -> float:
    began, used = time.perf_counter(), server.processor_seconds()
    await asyncio.sleep(seconds)
    return (server.processor_seconds() - used) / (time.perf_counter() - began)


async def settle(server: PeerProcess) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while await busy_share(server, 0.1) > 0.1:
            pass


@asynccontextmanager
async def watching(server: PeerProcess, kind: type[Watcher], prefixes: Sequence[str]) -> AsyncIterator[list[Watcher]]:
    connect = partial(asyncio.get_running_loop().create_connection, host=server.address, port=server.http_port)
    watchers = [(await connect(partial(kind, prefix)))[1] for prefix in prefixes]
    try:
        await asyncio.wait_for(asyncio.gather(*(watcher.arrived for watcher in watchers)), DEADLINE_S)
        await settle(server)
        yield watchers
    finally:
        for watcher in watchers:
            watcher.transport.abort()


async def measure(server: PeerProcess, watchers: list[Watcher], seconds: float) -> Cost:
    """Changes the first key of ``PREFIX`` for so long."""
    idle = await busy_share(server, seconds)
    concerned = [watcher for watcher in watchers if watcher.prefix == PREFIX]
    asks_again = any(isinstance(watcher, BlockingQuery) for watcher in watchers)
    latencies: list[float] = []
    began, used, sent = time.perf_counter(), server.processor_seconds(), sum(each.bytes for each in watchers)
    while len(latencies) < CHANGES_MIN or time.perf_counter() - began < seconds:
        value = new_value()
        for watcher in concerned:
            watcher.expect(value)
        written = time.perf_counter()
        await asyncio.to_thread(write, server, {f"{PREFIX}{0:07}": value})
        times = await asyncio.wait_for(asyncio.gather(*(each.arrived for each in concerned)), DEADLINE_S)
        latencies.append(max(times, default=time.perf_counter()) - written)
        if asks_again:  # the next queries are part of the cost
            await settle(server)
    used = server.processor_seconds() - used - idle * (time.perf_counter() - began)
    sent = sum(each.bytes for each in watchers) - sent
    changes = len(latencies)
    return Cost(changes, sent / changes, used / changes, statistics.median(latencies), idle)


async def compare(table: Table, name: str, server: PeerProcess, keys: int, count: int, seconds: float) -> None:
    fill(server, keys)
    await settle(server)
    (await measure(server, [], seconds)).add_to(table, f"{name}, no watchers")
    for title, kind in KINDS.get(name, BLOCKING).items():
        async with watching(server, kind, [PREFIX] * count) as watchers:
            (await measure(server, watchers, seconds)).add_to(table, f"{name}, {title}")


class Unlimited(Pyconsul):
    def commands(self, count: int) -> list[list[str]]:
        return [[*command, "-hcl=limits { http_max_conns_per_client = 0 }"] for command in super().commands(count)]


async def many(table: Table, title: str, server: PeerProcess, prefixes: list[str], seconds: float) -> None:
    fill(server, 10)
    before = server.rss_bytes()
    async with watching(server, Stream, prefixes) as watchers:
        cost = await measure(server, watchers, seconds)
        cost.add_to(table, title)
        add_growth_and_stalls(table, title, server, before)


async def stalled(table: Table, server: PeerProcess, readers: int) -> None:
    async with watching(server, Stream, [PREFIX] * readers) as watchers:
        for watcher in watchers:
            watcher.transport.pause_reading()
        before = server.rss_bytes()
        for _ in range(STALLED_MB * 10**6 // STALLED_VALUE_BYTES):
            write(server, {f"{PREFIX}large": random.randbytes(STALLED_VALUE_BYTES)})
        add_growth_and_stalls(table, f"{STALLED_MB} MB written, {readers} streams unread", server, before)


def add_growth_and_stalls(table: Table, row: str, server: PeerProcess, rss_before: int) -> None:
    stalls = [blocked_ms(line) for line in server.log.read_text().splitlines() if BLOCKED in line]
    table.add(row, "more memory", (server.rss_bytes(peak=True) - rss_before) / 1e6, "MB")
    table.add(row, "longest step over 50 ms", max(stalls, default=0), "ms")


def show_limits(table: Table, folder: Path, count: int, seconds: float) -> None:
    own = [PREFIX, *(f"other/{number}/" for number in range(1, count))]
    runs = [
        partial(many, table, f"{count} streams of one prefix", prefixes=[PREFIX] * count, seconds=seconds),
        partial(many, table, f"{count} streams, a prefix each", prefixes=own, seconds=seconds),
        partial(stalled, table, readers=0),
        partial(stalled, table, readers=STALLED_READERS),
    ]
    for number, case in enumerate(runs):
        with Unlimited(folder / str(number)).running(1) as (server,):
            asyncio.run(case(server))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--keys", type=int, default=10_000)
    parser.add_argument("--watchers", type=int)
    parser.add_argument("--seconds", type=float)
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH")
    parser.add_argument("--limits", action="store_true")


def run(arguments: argparse.Namespace, results: Results) -> None:
    seconds = arguments.seconds or 10.0  # idle streams get one heartbeat in this time
    table = results.table("one change")
    with tempfile.TemporaryDirectory() as folder:
        if arguments.limits:
            show_limits(table, Path(folder), arguments.watchers or 5000, seconds)
            return
        for name, make in peer_makers(arguments.peer).items():
            if name != "etcd" or shutil.which("etcd"):
                with make(Path(folder, name)).running(1) as (server,):
                    asyncio.run(compare(table, name, server, arguments.keys, arguments.watchers or 100, seconds))
