"""Shows the time for a page of 100 keys, under prefixes of different sizes (README.md, "Pages of keys").

The keys are spread over 500 folders. Each size has the median time of a request on one connection, and the server's
CPU time for it, in milliseconds.
"""

import argparse
import asyncio
import http.client
import json
import statistics
import tempfile
import time
from contextlib import closing
from pathlib import Path

from compat.bench import load
from compat.bench.peers import PeerProcess, Pyconsul
from compat.bench.results import Results

PAGE_SIZE = 100
FOLDERS = 500
ROUNDS = 5
QUERIES = ("recurse", "keys", "keys&separator=/")
PLACES = ("first", "middle", "last")


def key(prefix: str, count: int, number: int) -> str:
    return f"{prefix}{number * FOLDERS // count:03d}/{number:07d}"


def fill(server: PeerProcess, count: int) -> dict[tuple[str, str], str]:
    """Writes so many keys under a prefix of their own. Returns the path of each page, by query and place."""
    prefix, paths = f"{count}/", {}
    asyncio.run(load.put_all(server, count, lambda number: (f"/v1/kv/{key(prefix, count, number)}", b"v" * 100)))
    for query in QUERIES:
        per_name = count // FOLDERS if "separator" in query else 1
        for place, skipped in zip(PLACES, (0, count // 2, count - PAGE_SIZE * per_name), strict=True):
            after = key(prefix, count, skipped - 1) if skipped else ""
            paths[query, place] = f"/v1/kv/{prefix}?{query}&page-size={PAGE_SIZE}&after={after}"
    return paths


def measure(server: PeerProcess, path: str, requests: int) -> tuple[float, float]:
    """The median time of a request, and the server's CPU time for one, in seconds."""
    times, before = [], server.processor_seconds()
    with closing(http.client.HTTPConnection(server.address, server.http_port, timeout=60)) as connection:
        for _ in range(requests):
            began = time.perf_counter()
            connection.request("GET", path)
            body = connection.getresponse().read()
            times.append(time.perf_counter() - began)
    if len(json.loads(body)) != PAGE_SIZE:
        raise RuntimeError(f"{path} is no full page")
    return statistics.median(times), (server.processor_seconds() - before) / requests


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--keys", default="10000,1000000", help=f"multiples of {FOLDERS}")
    parser.add_argument("--requests", type=int, default=300, help=f"for each page, in each of {ROUNDS} rounds")


def run(arguments: argparse.Namespace, results: Results) -> None:
    counts = list(map(int, arguments.keys.split(",")))
    table = results.table("page")
    with tempfile.TemporaryDirectory() as folder, Pyconsul(Path(folder)).running(1) as (server,):
        paths = [fill(server, count) for count in counts]
        for _ in range(ROUNDS):
            for page in paths[0]:
                for count, each in zip(counts, paths, strict=True):
                    latency, cpu = measure(server, each[page], arguments.requests)
                    table.add(", ".join(page), f"{count:,} keys", latency * 1000, "ms")
                    table.add(", ".join(page), f"{count:,} keys, CPU", cpu * 1000, "ms")
