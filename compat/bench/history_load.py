"""What forgetting, searching and undoing cost a server whose history is full: a table for each size.

The server's address space is capped at 1,400 MiB. Each key has been written four times, with 200 random hexadecimal
digits. Processor time is that of all threads, until the server is idle again. The longest wait is that of a client that
reads one key all the time, so it needs a quiet machine.
"""

from __future__ import annotations

import argparse
import base64
import http.client
import json
import os
import resource
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import islice
from pathlib import Path

from compat.bench.results import Results, Table
from pyconsul.testing.processes import HTTP_PORT, AgentProcess, request, wait_for, whole_cluster
from tests.kit.processes import cpu_seconds, memory_bytes

MIB = 1 << 20
CAP_BYTES = 1400 * MIB
KEYS_PER_MIB = 2200
FOLDERS = 10
IDLE_SECONDS = 0.04
"""Of processor time in a second, beside the reader."""


def ask(agent: AgentProcess, method: str, path: str, body: bytes = b"") -> bytes:
    response = request(agent.address, method, path, body, timeout_s=600)
    assert response.status == 200, (path, response.status, response.body[:200])
    return response.body


def key(number: int) -> str:
    return f"app/{number % FOLDERS}/{number * 0x9E3779B1 % (1 << 32):08x}"


def fill(agent: AgentProcess, keys: int) -> None:
    def write(numbers: Iterable[int]) -> None:
        values = ((key(number), base64.b64encode(os.urandom(100).hex().encode()).decode()) for number in numbers)
        ask(
            agent,
            "PUT",
            "/v1/txn",
            json.dumps([{"KV": {"Verb": "set", "Key": k, "Value": v}} for k, v in values]).encode(),
        )

    for _ in range(4):
        numbers = iter(range(keys))
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(write, iter(lambda numbers=numbers: list(islice(numbers, 64)), [])))


def mebibytes(agent: AgentProcess, field: str) -> int:
    return memory_bytes(agent, field) // MIB


def settle(agent: AgentProcess) -> None:
    while True:
        before = cpu_seconds(agent)
        threading.Event().wait(1)
        if cpu_seconds(agent) - before <= IDLE_SECONDS:
            return


def measure(table: Table, agent: AgentProcess, name: str, work: Callable[[], bytes]) -> None:
    done, longest = threading.Event(), 0.0

    def read() -> None:
        nonlocal longest
        with closing(http.client.HTTPConnection(agent.address, HTTP_PORT)) as connection:
            while not done.wait(0.02):
                began = time.monotonic()
                connection.request("GET", "/v1/kv/other")
                connection.getresponse().read()
                longest = max(longest, time.monotonic() - began)

    Path(f"/proc/{agent.pid}/clear_refs").write_text("5")  # resets the peak
    seconds, memory = cpu_seconds(agent), mebibytes(agent, "VmRSS")
    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read)
        try:
            size = len(work())
            settle(agent)
        finally:
            done.set()
        reader.result()
    seconds, memory = cpu_seconds(agent) - seconds, mebibytes(agent, "VmHWM") - memory
    table.add(name, "bytes returned", size)
    table.add(name, "CPU time", seconds, "s")
    table.add(name, "more memory", memory, "MiB")
    table.add(name, "longest wait", longest * 1000, "ms")


def forget(agent: AgentProcess, targets: Iterable[str]) -> bytes:
    with ThreadPoolExecutor(16) as pool:
        return b"".join(pool.map(lambda target: ask(agent, "DELETE", f"/v1/history/{target}"), targets))


def measure_all(agent: AgentProcess, size_mib: int, results: Results) -> None:
    wait_for("the history begins", lambda: agent.request("GET", "/v1/history/a").status == 200)
    resource.prlimit(agent.pid, resource.RLIMIT_AS, (CAP_BYTES, CAP_BYTES))
    keys = KEYS_PER_MIB * size_mib
    fill(agent, keys)
    settle(agent)
    pages = sum(page.stat().st_size for page in (agent.data_dir / "raft" / "history").iterdir())
    table = results.table(f"{keys:,} keys, {pages / MIB:.0f} MiB of pages, {mebibytes(agent, 'VmRSS')} MiB of memory")
    middle = json.loads(ask(agent, "GET", f"/v1/history/{key(0)}"))["Changes"][1]["Index"] - 1
    for name, method, path in (
        ("nothing", "GET", "/v1/status/leader"),
        ("the changes of one key", "GET", f"/v1/history/{key(7)}"),
        ("the newest 100 changes of all keys", "GET", "/v1/history/?recurse"),
        ("the deleted keys, of which there are none", "GET", "/v1/history/app/?recurse&latest&deleted&facts"),
        ("a tenth of the keys as they were", "GET", f"/v1/history/app/3/?recurse&at={middle}"),
        ("the plan to undo all keys, without values", "GET", f"/v1/undo/?recurse&facts&to={middle}"),
        ("undoing a tenth of the keys", "PUT", f"/v1/undo/app/3/?recurse&facts&to={middle}"),
        ("deleting and forgetting a tenth", "DELETE", "/v1/erase/app/4/?recurse"),
    ):
        measure(table, agent, name, lambda method=method, path=path: ask(agent, method, path))
    measure(table, agent, "forgetting 1,000 keys", lambda: forget(agent, map(key, range(1000))))
    measure(
        table,
        agent,
        "forgetting 1,000 prefixes",
        lambda: forget(agent, (f"{key(n)[:10]}?recurse" for n in range(1000))),
    )


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("sizes", nargs="*", type=int, default=[16, 160], metavar="MIB")


def run(arguments: argparse.Namespace, results: Results) -> None:
    for size_mib in arguments.sizes:
        settings = ["-hcl", f"key_history {{ max_size = {size_mib * MIB} }}"]
        with tempfile.TemporaryDirectory() as folder, whole_cluster(Path(folder), 1, settings) as cluster:
            measure_all(cluster.agents[0], size_mib, results)
