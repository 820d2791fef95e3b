"""Asks a server with a large catalog for everything, and shows for how long each request keeps its event loop.

There are 5,000 nodes, 25,000 instances, as many checks, and tens of thousands of keys, sessions and tokens. A step is
an iteration of the loop: nothing else can happen meanwhile. It is measured in processor time of the loop's thread, so
that other programs hardly count. Requests with a step that is too long are repeated on a new server, since a busy
machine may have caused it. Ends with 1 if any is too long each time.
"""

import argparse
import asyncio
import http.client
import json
import signal
import socket
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import dns.message

from compat.bench.results import Results, Table
from pyconsul import Server
from pyconsul.acl.rules import parse_rules
from pyconsul.agent.process.gc_tuning import INTERVAL_SECONDS, GcPacer, tune_gc
from pyconsul.model.acl import Policy, Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery
from pyconsul.model.session import Session
from pyconsul.net.loop import loop_factory
from pyconsul.server.consensus import Consensus
from pyconsul.state.fsm.commands import (
    AclSet,
    Command,
    CoordinateBatch,
    KVLock,
    KVSet,
    PreparedQuerySet,
    Register,
    SessionCreate,
)
from pyconsul.state.store import Store
from pyconsul.testing.processes import HTTP_PORT, AddressBlock, is_too_long
from tests.kit.processes import MANAGEMENT

NODES, ON_EACH, SERVICES = 5_000, 5, 500
KEYS, SESSIONS, TOKENS, QUERIES = 100_000, 20_000, 20_000, 5_000
LOCKS, ON_LARGE_NODE = 8_000, 2_000
READERS = 64
ATTEMPTS = 3
AT_ONCE = 500
DNS_PORT = 8600
LIMITED = "22222222-2222-3333-4444-555555555555"
"""The secret of a token that may see half of everything."""
HALF = {
    "node": ("n0", "n2", "n4"),
    "service": ("web", "app1", "app2"),
    "session": ("n0", "n2", "n4"),
    "key": ("list/0", "list/2", "list/4", "list/6"),
    "query": ("q1", "q2", "q3"),
}
LISTS = (
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/web",
    "/v1/health/service/web?passing",
    "/v1/health/checks/web",
    "/v1/health/state/any",
    "/v1/health/state/passing",
    "/v1/internal/ui/catalog-changes",
    "/v1/internal/ui/health-summary",
    "/v1/internal/ui/nodes",
    "/v1/internal/ui/services",
    "/v1/internal/ui/sessions",
    "/v1/internal/ui/instance-search?has=e" + "&lacks=none" * 31,
    "/v1/coordinate/nodes",
    "/v1/session/list",
    "/v1/query",
    "/v1/query/q0/execute",
    "/v1/kv/list/?recurse",
    "/v1/kv/list/?keys",
)
FOR_OPERATORS = ("/v1/internal/ui/catalog-overview", "/v1/operator/usage", "/v1/acl/tokens")
NEAR = ("/v1/catalog/nodes", "/v1/health/service/web", "/v1/health/state/any", "/v1/query/q0/execute")
FILTERS = {
    "/v1/catalog/nodes": "Meta.rack == r1",
    "/v1/catalog/services": "ServiceMeta.version == 1",
    "/v1/catalog/service/web": "ServiceMeta.version == 1",
    "/v1/health/service/web": "Service.Meta.version == 1",
    "/v1/health/state/any": "Status == critical",
    "/v1/internal/ui/nodes": "Meta.rack == r1",
    "/v1/internal/ui/services": "Service.Meta.version == 1",
}


class StepWatch:
    """Finds the longest iteration of the running event loop, which must be in the main thread."""

    LOOK_AFTER_S = 0.015

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._on = False
        self._last = 0.0
        self._seen = ""
        self._longest = (0.0, "")
        signal.signal(signal.SIGALRM, self._look)

    async def longest(self, work: Awaitable[object]) -> tuple[float, str]:
        """In milliseconds, while the work is done, with the innermost calls at some moment of a long one."""
        self._longest = (0.0, "")
        self._on, self._last = True, time.thread_time()
        self._loop.call_soon(self._beat)
        await work
        await asyncio.sleep(0)
        self._on = False
        signal.setitimer(signal.ITIMER_REAL, 0)
        return self._longest

    def _beat(self) -> None:
        if not self._on:
            return
        now = time.thread_time()
        self._longest = max(self._longest, ((now - self._last) * 1000, self._seen))
        self._last, self._seen = now, ""
        signal.setitimer(signal.ITIMER_REAL, self.LOOK_AFTER_S)
        self._loop.call_soon(self._beat)

    def _look(self, number: int, frame: FrameType | None) -> None:
        places: list[str] = []
        while frame is not None and len(places) < 6:
            code = frame.f_code
            places.append(f"{code.co_name}({Path(code.co_filename).name}:{frame.f_lineno})")
            frame = frame.f_back
        self._seen = " < ".join(places)


# The state


def name_of(node: int) -> str:
    return f"n{node % NODES:04}"


def state() -> Iterator[list[Command[Any]]]:
    """Commands that fill a server; those of one list may come in any order."""
    rules = "\n".join(
        f'{kind}_prefix "{prefix}" {{ policy = "read" }}' for kind, prefixes in HALF.items() for prefix in prefixes
    )
    yield [AclSet(Policy("p", "half", text=rules, rules=parse_rules(rules)))]
    yield [AclSet(Token("limited", LIMITED, policies=["p"]))]
    yield [AclSet(Token(f"accessor{n}", f"secret{n}", policies=["p"])) for n in range(TOKENS)]
    yield [registration(name_of(n // ON_EACH), n) for n in range(NODES * ON_EACH)]
    yield [registration("large", n) for n in range(ON_LARGE_NODE)]
    yield [CoordinateBatch([(name_of(n), [n * 1e-5] * 8, 0.1, 0.0, 1e-5)]) for n in range(NODES)]
    yield [SessionCreate(Session(f"s{n}", "", name_of(n), 0, "release", "60m", [], None, [])) for n in range(SESSIONS)]
    yield [KVSet(b"list/%06d" % (n * 10), b"x" * 100) for n in range(KEYS)]
    yield [KVLock(b"lock/%06d" % n, b"", 0, "s0") for n in range(LOCKS)]
    yield [PreparedQuerySet(PreparedQuery(f"q{n}", f"q{n}", service=ServiceQuery("web")), True) for n in range(QUERIES)]


def registration(node: str, number: int, status: str = "passing") -> Register:
    """Of an instance with a check. Most belong to one service."""
    which = number % ON_EACH
    name = "web" if which else f"app{number // ON_EACH % SERVICES}"
    at, id_ = number // ON_EACH, f"{name}-{number}"
    return Register(
        Node("", node, f"10.0.{at // 250}.{at % 250 + 1}", "dc1", None, {"rack": f"r{at % 10}"}),
        Service(node, id_, name, ["http", f"v{which}"], meta={"version": str(which)}, port=8000 + which),
        [Check(node, id_, name, status, output="HTTP GET: 200 OK", service_id=id_, service_name=name)],
    )


async def fill(consensus: Consensus) -> None:
    for commands in state():
        for begin in range(0, len(commands), AT_ONCE):
            await asyncio.gather(*map(consensus.write, commands[begin : begin + AT_ONCE]))


# What is asked


def ask(address: str, path: str, token: str = MANAGEMENT, method: str = "GET", body: Any = None, gzip: str = "") -> str:
    """Returns the index."""
    with closing(http.client.HTTPConnection(address, HTTP_PORT, timeout=300.0)) as connection:
        headers = {"X-Consul-Token": token, "Accept-Encoding": gzip}
        connection.request(method, path.replace(" ", "%20"), json.dumps(body) if body else None, headers)
        answer = connection.getresponse()
        found = answer.read()
        assert answer.status == 200, f"{method} {path}: {answer.status} {found[:300]!r}"
        return answer.getheader("X-Consul-Index", "")


def look_up(address: str, name: str, kind: str) -> None:
    with socket.create_connection((address, DNS_PORT), 60.0) as connection:
        question = dns.message.make_query(name, kind).to_wire()
        connection.sendall(len(question).to_bytes(2, "big") + question)
        assert connection.recv(65_536)


def reads(address: str) -> Iterator[tuple[str, Callable[[], object]]]:
    for path in (*LISTS, *FOR_OPERATORS):
        more = "&" if "?" in path else "?"
        yield path, partial(ask, address, path)
        yield f"{path}, indented and compressed", partial(ask, address, f"{path}{more}pretty", gzip="gzip")
        if path in LISTS:
            yield f"{path}, half of it", partial(ask, address, path, LIMITED)
    yield "a very long tag", partial(ask, address, "/v1/health/service/web?tag=" + "A" * 500_000)
    for path in NEAR:
        yield f"{path}, by distance", partial(ask, address, f"{path}?near=n0001")
        yield f"{path}, half of it by distance", partial(ask, address, f"{path}?near=n0002", LIMITED)
    for path, expression in FILTERS.items():
        yield f"{path}, filtered", partial(ask, address, f"{path}?filter={expression}")
        yield f"{path}, half of it filtered", partial(ask, address, f"{path}?filter={expression}", LIMITED)
    for name, kind in (("web.service.consul", "A"), ("web.service.consul", "SRV"), ("q0.query.consul", "A")):
        yield f"DNS, {kind} of {name}", partial(look_up, address, name, kind)


def writes(address: str) -> Iterator[tuple[str, Callable[[], object]]]:
    def put(path: str, body: Any = None) -> Callable[[], object]:
        return partial(ask, address, path, method="PUT", body=body)

    tree = [{"KV": {"Verb": verb, "Key": "list/0"}} for verb in ("get-tree", "delete-tree")]
    yield "a transaction reads and deletes 10,000 keys", put("/v1/txn", tree)
    yield "the other keys are deleted", partial(ask, address, "/v1/kv/list/?recurse", method="DELETE")
    yield "a session with 8,000 locks ends", put("/v1/session/destroy/s0")
    yield "a node with 2,000 services is deregistered", put("/v1/catalog/deregister", {"Node": "large"})


async def wake_readers(address: str, store: Callable[[], Store], consensus: Consensus) -> None:
    """One change wakes those who wait for a long list; half of them may see a part of it."""
    path = "/v1/health/service/web"
    with ThreadPoolExecutor(READERS) as pool:
        index = await asyncio.to_thread(ask, address, path)
        loop, before = asyncio.get_running_loop(), len(store().watches)
        work = [
            loop.run_in_executor(pool, ask, address, f"{path}?index={index}", token)
            for token in (MANAGEMENT, LIMITED) * (READERS // 2)
        ]
        while len(store().watches) < before + READERS:
            await asyncio.sleep(0.01)
        await consensus.write(registration(name_of(0), 1, "warning"))
        await asyncio.gather(*work)


async def wait_for_leader(address: str) -> None:
    while True:
        try:
            await asyncio.to_thread(ask, address, "/v1/kv/?keys&separator=/")
            return
        except AssertionError:
            await asyncio.sleep(0.05)


async def too_long(is_wanted: Callable[[str], bool], table: Table) -> list[str]:
    """Measures the wanted requests on a new server. Returns the names of those with a step that is too long."""
    watch, block = StepWatch(), AddressBlock()
    found: list[str] = []
    address = block.address(1)
    tokens = {"initial_management": MANAGEMENT, "default": MANAGEMENT}
    config = {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
        "ports": {"dns": DNS_PORT},
        "limits": {"http_max_conns_per_client": 0},
    }

    async def measure(name: str, work: Callable[[], Awaitable[object]]) -> None:
        if is_wanted(name):
            ms, where = await watch.longest(work())
            if is_too_long(ms):
                found.append(name)
            table.add(name, "longest step", ms, "ms")
            if ms > 30:
                table.notes.append(f"{name}: {where}")

    with tempfile.TemporaryDirectory() as folder:
        async with Server(folder, bind=address, config=config) as server:
            await wait_for_leader(address)
            consensus: Consensus = server._agent.consensus  # type: ignore[union-attr]
            await fill(consensus)
            for name, work in reads(address):
                await measure(name, partial(asyncio.to_thread, work))
            await measure(
                f"{READERS} readers wake up", partial(wake_readers, address, lambda: consensus.store, consensus)
            )
        server = Server(folder, bind=address, config=config)

        async def start() -> None:
            await server.start()
            await wait_for_leader(address)

        await measure("the server starts again and leads", start)
        for name, work in writes(address):
            await measure(name, partial(asyncio.to_thread, work))
        await server.stop()
    block.release()
    return found


def collect_regularly(pacer: GcPacer) -> None:
    asyncio.get_running_loop().call_later(INTERVAL_SECONDS / 4, collect_regularly, pacer)
    pacer.tick()


async def too_long_each_time(parts: Sequence[str], table: Table) -> list[str]:
    tune_gc(pacer := GcPacer())
    collect_regularly(pacer)
    found = await too_long(lambda name: all(part in name for part in parts), table)
    for _ in range(ATTEMPTS - 1):
        found = await too_long(found.__contains__, table) if found else []
    return found


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("parts", nargs="*", metavar="PART", help="only requests whose name has all of these")


def run(arguments: argparse.Namespace, results: Results) -> None:
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        found = runner.run(too_long_each_time(arguments.parts, results.table("request")))
    results.failures += [f"{name} was too long each time" for name in found]
