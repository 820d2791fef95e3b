"""Times the commands that work on many keys: import, export, a watch, and snapshots.

Each program runs its own command line against its own single server, and the programs take turns. Meanwhile, another
client writes a key 20 times a second, to show how long the work makes others wait.
"""

import argparse
import base64
import json
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from compat.bench.peers import Pyconsul, peer_makers
from compat.bench.results import Results

VALUE_BYTES = 100
KEYS_PER_FOLDER = 50
"""A folder is written by one transaction, in which older versions of Consul accept 64 operations."""
PROBE_EVERY_SECONDS = 0.05
MIB = 1_048_576


def random_value() -> str:
    """A value of hexadecimal digits, in base64."""
    return base64.b64encode(os.urandom(VALUE_BYTES // 2).hex().encode()).decode()


class BulkWork:
    """The work at one program's running server. Each method but ``fill`` returns the seconds that its work took."""

    def __init__(self, peer: Pyconsul) -> None:
        (self.server,) = peer.servers
        self.peer = peer
        self._environment = {**os.environ, "CONSUL_HTTP_ADDR": f"{self.server.address}:{self.server.http_port}"}

    def fill(self, count: int) -> None:
        """Writes the keys under ``app/`` that the other work reads."""
        for folder in range(count // KEYS_PER_FOLDER):
            keys = [f"app/{folder}/{number}" for number in range(KEYS_PER_FOLDER)]
            operations = [{"KV": {"Verb": "set", "Key": key, "Value": random_value()}} for key in keys]
            self.server.call("PUT", "/v1/txn", operations)

    def command(self, line: str) -> float:
        words, began = [*self.peer.program(), *line.split()], time.perf_counter()
        subprocess.run(words, cwd=self.peer.folder, env=self._environment, stdout=subprocess.DEVNULL, check=True)
        return time.perf_counter() - began

    def import_keys(self, count: int) -> float:
        entries = [{"key": f"imported/{number}", "flags": 0, "value": random_value()} for number in range(count)]
        (self.peer.folder / "export.json").write_text(json.dumps(entries), encoding="utf-8")
        seconds = self.command("kv import @export.json")
        if len(self.server.call("GET", "/v1/kv/imported/?keys")) != count:
            raise RuntimeError(f"{self.peer.name} has not imported {count} keys")
        self.server.call("DELETE", "/v1/kv/imported/?recurse")
        return seconds

    def notify_watcher(self) -> float:
        """Changes one key, and waits until the handler of a watch has read the whole prefix."""
        words = [*self.peer.program(), "watch", "-type=keyprefix", "-prefix=app/", "cksum"]
        with subprocess.Popen(words, env=self._environment, stdout=subprocess.PIPE) as watch:
            assert watch.stdout is not None
            try:
                before, began = watch.stdout.readline(), time.perf_counter()
                self.server.call("PUT", "/v1/kv/app/changed", random_value())
                if watch.stdout.readline() in (before, b""):
                    raise RuntimeError(f"the watch of {self.peer.name} has not reported the change")
                return time.perf_counter() - began
            finally:
                watch.kill()


@contextmanager
def other_client(work: BulkWork) -> Iterator[list[float]]:
    """Writes a key again and again during the block. The list gets the seconds until each write had succeeded."""
    waits: list[float] = []
    ended = threading.Event()

    def write() -> None:
        while not (waits and ended.wait(PROBE_EVERY_SECONDS)):
            began = time.perf_counter()
            work.peer.wait_for_write(work.server)  # Consul fails the writes that its restore interrupts
            waits.append(time.perf_counter() - began)

    with ThreadPoolExecutor(1) as threads:
        writer = threads.submit(write)
        try:
            yield waits
        finally:
            ended.set()
        writer.result()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    others = "consul=PATH, or another build of pyconsul by any other name"
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH", help=others)
    parser.add_argument("--keys", type=int, default=50_000, help="in the store; a tenth as many are imported")
    parser.add_argument("--rounds", type=int, default=3)


def run(arguments: argparse.Namespace, results: Results) -> None:
    imported = arguments.keys // 10
    rows: dict[str, Callable[[BulkWork], float]] = {
        f"kv import of {imported:,} keys": partial(BulkWork.import_keys, count=imported),
        "kv export": partial(BulkWork.command, line="kv export app/"),
        "kv get -recurse": partial(BulkWork.command, line="kv get -recurse app/"),
        "watch of the prefix, one change": BulkWork.notify_watcher,
        "snapshot save": partial(BulkWork.command, line="snapshot save saved.snap"),
        "snapshot restore": partial(BulkWork.command, line="snapshot restore saved.snap"),
    }
    table, programs = results.table(f"with {arguments.keys:,} keys"), {}
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        for name, make in peer_makers(arguments.peer).items():
            peer = make(Path(folder, name))
            if isinstance(peer, Pyconsul):  # etcd has no such commands
                stack.enter_context(peer.running(1))
                programs[name] = BulkWork(peer)
                programs[name].fill(arguments.keys)
        for title, measure in rows.items():
            for name, work in [*programs.items()] * arguments.rounds:
                work.server.forget_peak()
                with other_client(work) as waits:
                    table.add(title, name, measure(work), "s")
                table.add(f"{title}: the other client's longest wait", name, max(waits) * 1000, "ms")
                table.add(f"{title}: the server's peak memory", name, work.server.rss_bytes(peak=True) / MIB, "MiB")
