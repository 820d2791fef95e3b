"""What one open tab of the web UI costs with a large catalog or large folders (README.md, "The web UI").

Needs Chromium and the extra ``ui-test``. The nodes are registered in the catalog; they are no members of the gossip
pool.
"""

import argparse
import asyncio
import itertools
import json
import shlex
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from playwright.sync_api import sync_playwright

from compat.bench import load
from compat.bench.peers import PeerProcess
from compat.bench.results import Results
from pyconsul.logs.loop_watchdog import MESSAGE as BLOCKED
from pyconsul.testing.processes import HTTP_PORT, PYCONSUL, AddressBlock, blocked_ms, request, wait_for
from tests.support.browser_settings import CHROMIUM, DESKTOP, FLAGS

INSTANCES_PER_NODE = 4
OTHER_SERVICES = 300
CHANGES_PER_SECOND = 10
DRAWN_WITHIN_MS = 300_000
PAGES = {
    "overview": ("overview", ".alarms li"),
    "services": ("services", "a[data-row]"),
    "nodes": ("nodes", "a[data-row]:text('node')"),
    "service web": ("services/web/instances", "a[data-row]"),
}
"""The path of each page, and an element that is there once it is drawn."""
KEY_PAGES = {
    "root": ("kv", "a[data-row]"),
    "flat/": ("kv/flat/", "a[data-row]"),
    "nested/": ("kv/nested/", "a[data-row]"),
    "search": ("search?q=0999", "a[data-row]"),
    "overview": ("overview", "#verdict"),
}
API_BYTES = """performance.getEntriesByType("resource").filter((each) => each.name.includes("/v1/"))
    .reduce((sum, each) => sum + each.decodedBodySize, 0)"""
"""What the tab has received from the API, uncompressed. It is read before anything changes."""
KEYS_PER_TRANSACTION = 50
KEYS_PER_SUBFOLDER = 1000
COLUMNS = {
    "drawn": "s", "browser CPU": "s", "server CPU": "s", "idle": "%", "changing": "%", "browser": "%", "blocked": "ms",
    "first load": "kB", "heap": "MB",
}  # fmt: skip

Write = tuple[str, bytes]
"""The path and the body of a PUT."""


def registration(number: int, flipped: bool = False) -> Write:
    """Each node has an instance of ``web``, of which two in five fail, and three of other services."""
    node, slot = divmod(number, INSTANCES_PER_NODE)
    name = f"app{number % (OTHER_SERVICES * 4 // 3)}" if slot else "web"
    address, port = f"10.{node // 62500}.{node // 250 % 250}.{node % 250 + 1}", 20_000 + number % 9973
    url, id_ = f"http://{address}:{port}/health", f"{name}-{number}"
    fails = (not slot and node % 5 < 2) != flipped
    refused = f'Get "{url}": dial tcp {address}:{port}: connect: connection refused'
    check = (
        {"Status": "critical", "Output": refused} if fails else {"Status": "passing", "Output": f"GET {url}: 200 OK"}
    )
    tags = ["v1", "traefik.enable=true", f"traefik.http.routers.{name}.rule=Host(`{name}.example.com`)"]
    body = {
        "Node": f"node{node}",
        "Address": address,
        "Service": {"ID": id_, "Service": name, "Port": port, "Tags": tags, "Meta": {"external-source": "nomad"}},
        "Checks": [
            {"CheckID": "alive", "Name": "The node is alive", "Status": "passing"},
            {"CheckID": f"service:{id_}", "Name": f"Service '{name}' check", "ServiceID": id_, **check},
        ],
    }
    return "/v1/catalog/register", json.dumps(body).encode()


def check_change(number: int, instances: int) -> Write:
    """One check after the other changes its status, and back."""
    pair, back = divmod(number, 2)
    return registration(pair * 7 % instances, flipped=not back)


def key_transaction(number: int, value: str = "dmFsdWUh") -> Write:
    """Writes keys directly in ``flat/``, as many in subfolders of ``nested/``, and one at the root."""
    numbers = range(number * KEYS_PER_TRANSACTION, (number + 1) * KEYS_PER_TRANSACTION)
    keys = [key for each in numbers for key in (f"flat/{each:07}", f"nested/{each // KEYS_PER_SUBFOLDER:04}/{each:07}")]
    return "/v1/txn", json.dumps(
        [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in (*keys, "top")]
    ).encode()


def key_change(number: int) -> Write:
    """Changes keys on the first page of each folder."""
    return key_transaction(0, f"{number:08}")


@contextmanager
def filled_server(program: Sequence[str], count: int, write: Callable[[int], Write]) -> Iterator[PeerProcess]:
    block = AddressBlock()
    address = block.address(1)
    with tempfile.TemporaryDirectory() as folder:
        command = [*program, "agent", "-server", "-bootstrap", "-ui", f"-data-dir={folder}/data", "-node=server"]
        server = PeerProcess(
            address, HTTP_PORT, [*command, f"-bind={address}", f"-client={address}"], Path(folder, "log")
        )
        server.start()
        try:
            wait_for("a leader", lambda: request(address, "GET", "/v1/status/leader").json())
            asyncio.run(load.put_all(server, count, write))
            yield server
        finally:
            server.kill()
            block.release()


class Measurement:
    """Measures the pages in turn, at one server."""

    def __init__(self, server: PeerProcess, change: Callable[[int], Write], seconds: float) -> None:
        self._server, self._change, self._seconds = server, change, seconds
        self._changes = itertools.count()

    def server_percent(self, wait: Callable[[float], object], changing: bool) -> float:
        """The server's share of a core."""
        cpu_s, began = self._server.processor_seconds(), time.monotonic()
        for step in range(1, round(self._seconds * CHANGES_PER_SECOND) + 1):
            if changing:
                path, body = self._change(next(self._changes))
                assert self._server.request("PUT", path, body)[0] == 200
            wait(max(0, began + step / CHANGES_PER_SECOND - time.monotonic()))
        return 100 * (self._server.processor_seconds() - cpu_s) / (time.monotonic() - began)

    def of_page(self, page: Any, path: str, drawn: str) -> list[float]:
        """The values of ``COLUMNS``. The browser's CPU time is that of the page's main thread."""
        devtools = page.context.new_cdp_session(page)
        devtools.send("Performance.enable", {"timeDomain": "threadTicks"})

        def metric(name: str) -> float:
            metrics = devtools.send("Performance.getMetrics")["metrics"]
            return next(float(each["value"]) for each in metrics if each["name"] == name)

        browser_s = partial(metric, "TaskDuration")

        def wait(seconds: float) -> None:
            page.wait_for_timeout(seconds * 1000)

        logged = len(self._server.log.read_text())
        cpu_s, began = self._server.processor_seconds(), time.monotonic()
        page.goto(f"http://{self._server.address}:{HTTP_PORT}/ui/dc1/{path}")
        page.locator(drawn).first.wait_for(timeout=DRAWN_WITHIN_MS)
        values = [time.monotonic() - began, browser_s(), self._server.processor_seconds() - cpu_s]
        values.append(self.server_percent(wait, changing=False))
        first_kb = page.evaluate(API_BYTES) / 1e3
        cpu_s, began = browser_s(), time.monotonic()
        values.append(self.server_percent(wait, changing=True))
        values.append(100 * (browser_s() - cpu_s) / (time.monotonic() - began))
        lines = self._server.log.read_text()[logged:].splitlines()
        blocked = max((blocked_ms(line) for line in lines if BLOCKED in line), default=0)
        devtools.send("HeapProfiler.collectGarbage")
        return [*values, blocked, first_kb, metric("JSHeapUsedSize") / 1e6]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--nodes", type=int, default=5000, help="each has four instances")
    parser.add_argument("--keys", type=int, help="instead of nodes: so many keys in a folder, and again in subfolders")
    parser.add_argument("--seconds", type=float, default=10, help="of each measurement of CPU time")
    parser.add_argument("--program", type=shlex.split, default=PYCONSUL, help="another build of pyconsul")


def run(arguments: argparse.Namespace, results: Results) -> None:
    write: Callable[[int], Write]
    change: Callable[[int], Write]
    count, write, pages = arguments.nodes * INSTANCES_PER_NODE, registration, PAGES
    change = partial(check_change, instances=count)
    if arguments.keys:
        count, write, change, pages = arguments.keys // KEYS_PER_TRANSACTION, key_transaction, key_change, KEY_PAGES
    with filled_server(arguments.program, count, write) as server, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=FLAGS)
        measurement = Measurement(server, change, arguments.seconds)
        table = results.table("page")
        for column, changing in (("idle", False), ("changing", True)):
            table.add("no tab", column, measurement.server_percent(time.sleep, changing), "%")
        for title, (path, drawn) in pages.items():
            with browser.new_context(viewport=DESKTOP) as context:
                values = measurement.of_page(context.new_page(), path, drawn)
            for (column, unit), value in zip(COLUMNS.items(), values, strict=True):
                table.add(title, column, value, unit)
        browser.close()
