"""Shows the time for a page of 100 keys, under prefixes of different sizes (docs/performance.md, "Pages of keys").

    python -m compat.bench.pages [--keys 10000,1000000] [--requests 300]

The keys are spread over 500 folders. Each cell has the median time of a request on one connection, and the server's
CPU time for it, in milliseconds.
"""

from __future__ import annotations

import argparse
import asyncio
import http.client
import json
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import closing
from pathlib import Path

from compat.bench import load
from compat.bench.peers import Pyconsul, Server

PAGE_SIZE = 100
FOLDERS = 500
ROUNDS = 5
QUERIES = ("recurse", "keys", "keys&separator=/")
PLACES = ("first", "middle", "last")


def key(prefix: str, count: int, number: int) -> str:
    return f"{prefix}{number * FOLDERS // count:03d}/{number:07d}"


def fill(server: Server, count: int) -> dict[tuple[str, str], str]:
    """Writes so many keys under a prefix of their own. Returns the path of each page, by query and place."""
    prefix, paths = f"{count}/", {}
    asyncio.run(load.put_all(server, count, lambda number: (f"/v1/kv/{key(prefix, count, number)}", b"v" * 100)))
    for query in QUERIES:
        per_name = count // FOLDERS if "separator" in query else 1
        for place, skipped in zip(PLACES, (0, count // 2, count - PAGE_SIZE * per_name), strict=True):
            after = key(prefix, count, skipped - 1) if skipped else ""
            paths[query, place] = f"/v1/kv/{prefix}?{query}&page-size={PAGE_SIZE}&after={after}"
    return paths


def measure(server: Server, path: str, requests: int) -> tuple[float, float]:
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


def main(argv: list[str]) -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--keys", default="10000,1000000", help=f"multiples of {FOLDERS}")
    parser.add_argument("--requests", type=int, default=300, help=f"for each page, in each of {ROUNDS} rounds")
    arguments = parser.parse_args(argv)
    counts = list(map(int, arguments.keys.split(",")))
    found: dict[str, list[tuple[float, float]]] = defaultdict(list)
    with tempfile.TemporaryDirectory() as folder, Pyconsul(Path(folder)).running(1) as (server,):
        paths = [fill(server, count) for count in counts]
        for _ in range(ROUNDS):
            for page in paths[0]:
                for path in (each[page] for each in paths):
                    found[path].append(measure(server, path, arguments.requests))
    print(f"{'':24}" + "".join(f"{count:>14}" for count in counts))
    for page in paths[0]:
        cells = (map(statistics.median, zip(*found[each[page]], strict=True)) for each in paths)
        print(f"{' '.join(page):24}" + "".join(f"{wall * 1000:7.2f} ({cpu * 1000:.2f})" for wall, cpu in cells))


if __name__ == "__main__":
    main(sys.argv[1:])
