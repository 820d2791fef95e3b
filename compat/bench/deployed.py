"""What a deployed program gets from its client agent: three servers, mutual TLS, ACLs, and a catalog that changes.

Each program runs its own agent and servers, and they take turns. Everything is measured twice: while the agent's server
is the leader, and while it is a follower. A ratio is pyconsul's rate divided by the peer's.

Needs ``wrk``, ``dnsperf`` and ``ss``.
"""

import argparse
import asyncio
import http.client
import json
import sys
import tempfile
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from compat.bench import load
from compat.bench.deployment import PLACES, SERVERS, Deployment
from compat.bench.peers import Peer, Pyconsul, peer_makers, require
from compat.bench.results import Results, Table
from compat.bench.services import Sizes

CHANGES_PER_SECOND = 10
FOLDER_KEYS = 50
WATCHERS = 100
ATTEMPTS_MAX = 3
"""Of one measurement. Agents choose another server every two to three minutes, and a busy machine causes elections."""
ANY_PATH = """
local paths = {PATHS}
init = function() for i = 1, #paths do paths[i] = wrk.format("GET", paths[i]) end end
request = function() return paths[math.random(#paths)] end
"""
Call = Callable[..., object]


class Work:
    """The data of one deployment, and the loads on its agent. Each load returns operations per second."""

    def __init__(self, deployment: Deployment, tiny: bool, seconds: float) -> None:
        self.deployment, self.agent, self.seconds = deployment, deployment.agent, seconds
        self.catalog = Sizes(nodes=3, each=2, services=2) if tiny else Sizes(nodes=30, each=20, services=20)
        self.keys, self.folders, self.wake_ups = (20, 1, 1) if tiny else (5000, 20, 5)

    def fill(self) -> None:
        keys = [f"/v1/kv/bench/{number}" for number in range(self.keys)]
        keys += [f"/v1/kv/bench/folder{folder}/{key}" for folder in range(self.folders) for key in range(FOLDER_KEYS)]
        leader, _ = self.deployment.peer.leader_and_follower()
        asyncio.run(load.put_all(leader, len(keys), lambda number: (keys[number], b"v" * 100), connections=32))
        self.catalog.register(leader)

    def read(self, path: str, count: int, connections: int) -> float:
        """``path`` has a place for a random number below ``count``."""
        script = ANY_PATH.replace("PATHS", ",".join(json.dumps(path.format(number)) for number in range(count)))
        return load.http_rate(self.agent, "/", connections, self.seconds, script).checked()

    def get(self, connections: int) -> float:
        return self.read("/v1/kv/bench/{}", self.keys, connections)

    def put(self, connections: int) -> float:
        return load.put_rate(self.deployment.peer, self.agent, connections, self.seconds, self.keys).checked()

    def health(self, query: str, connections: int) -> float:
        return self.read("/v1/health/service/app{}?" + query, self.catalog.services, connections)

    def dns(self, kind: str) -> float:
        questions = [f"app{number}.service.consul {kind}" for number in range(self.catalog.services)]
        return load.dns_rate(self.agent, questions, self.seconds, "-e", "-q16")

    def wake(self) -> float:
        return 1 / load.wake(self.deployment.peer, self.agent, WATCHERS, self.wake_ups).latency

    def repeat(self, step: Callable[[Call], None]) -> float:
        """One step after the other, on one connection."""
        with closing(http.client.HTTPConnection(self.agent.address, self.agent.http_port, timeout=30)) as connection:
            call, begin, count = partial(self.agent.call, on=connection), time.monotonic(), 0
            while (taken := time.monotonic() - begin) < self.seconds:
                step(call)
                count += 1
        return count / taken


def lock(call: Call) -> None:
    created = call("PUT", "/v1/session/create", {"TTL": "15s"})
    assert isinstance(created, dict)
    for path in ("/v1/kv/bench/lock?acquire=", "/v1/kv/bench/lock?release=", "/v1/session/destroy/"):
        if call("PUT", path + created["ID"]) is not True:
            raise RuntimeError(f"{path} was refused")


def register(call: Call) -> None:
    id_ = f"job-{uuid.uuid4()}"
    call("PUT", "/v1/agent/service/register", {"Name": "job", "ID": id_, "Check": {"TTL": "60s"}})
    call("PUT", f"/v1/agent/check/pass/service:{id_}")
    call("PUT", f"/v1/agent/service/deregister/{id_}")


ROWS: dict[str, Callable[[Work], float]] = {
    "GET, 1 at a time": lambda work: work.get(1),
    "GET, 32 at a time": lambda work: work.get(32),
    "PUT, 1 at a time": lambda work: work.put(1),
    "PUT, 32 at a time": lambda work: work.put(32),
    "folder of 50 keys, 8 at a time": lambda work: work.read("/v1/kv/bench/folder{}/?recurse", work.folders, 8),
    "one write wakes 100 blocking queries": Work.wake,
    "session, lock, release, destroy": lambda work: work.repeat(lock),
    "register, pass a check, deregister": lambda work: work.repeat(register),
    "health, 1 at a time": lambda work: work.health("passing", 1),
    "health, 8 at a time": lambda work: work.health("passing", 8),
    "health with a filter, 8 at a time": lambda work: work.health("filter=v1+in+Service.Tags", 8),
    "health ?cached, 8 at a time": lambda work: work.health("passing&cached", 8),
    "catalog of a service, 8 at a time": lambda work: work.read("/v1/catalog/service/app{}", work.catalog.services, 8),
    "DNS A, 16 at a time": lambda work: work.dns("A"),
    "DNS SRV, 16 at a time": lambda work: work.dns("SRV"),
}


def measure(work: Work, row: str, place: str) -> float:
    """Raises RuntimeError if a request fails, or if the agent's server or the leader changes meanwhile."""
    deployment = work.deployment
    before = deployment.move_to(place)
    leader = next(server for server in deployment.peer.servers if server.address == before.leader)
    with work.catalog.changing(leader, CHANGES_PER_SECOND, ("critical", "passing")):
        rate = ROWS[row](work)
    if (after := deployment.position()) != before:
        raise RuntimeError(f"{before} has become {after}")
    return rate


def measure_undisturbed(work: Work, row: str, place: str) -> float:
    for _ in range(ATTEMPTS_MAX - 1):
        try:
            return measure(work, row, place)
        except RuntimeError as error:
            print(f"  {row}, at {work.agent.address}, is repeated: {error}", file=sys.stderr, flush=True)
    return measure(work, row, place)


def measure_at(place: str, works: dict[str, Work], rows: list[str], rounds: int, table: Table) -> None:
    for row in rows:
        for _ in range(rounds):
            for name, work in works.items():
                table.add(row, f"{place}: {name}", measure_undisturbed(work, row, place), "/s")
        ours, *theirs = (table.rows[row][f"{place}: {name}"].median for name in works)
        for name, rate in zip(list(works)[1:], theirs, strict=True):
            table.add(row, f"{place}: ratio" + (f" to {name}" if len(theirs) > 1 else ""), ours / rate)
    for name, work in works.items():
        largest = max(server.rss_bytes() for server in work.deployment.peer.servers)
        table.add("memory of the largest server", f"{place}: {name}", largest / 2**20, "MiB")
        table.add("memory of the client agent", f"{place}: {name}", work.agent.rss_bytes() / 2**20, "MiB")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    others = "consul=PATH, or another build of pyconsul by any other name"
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH", help=others)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=2, help="of each load")
    parser.add_argument("--only", default="", metavar="TEXT", help="the rows that have it in their title")
    parser.add_argument("--at", choices=PLACES, help="only with the agent there")
    parser.add_argument("--tiny", action="store_true", help="little data, and each row at only one place")
    parser.add_argument("--first-address", default="", help="of the servers (default: any in 127.64.0.0/10)")


def run(arguments: argparse.Namespace, results: Results) -> None:
    Peer.first_address = arguments.first_address
    makers = {name: make for name, make in peer_makers(arguments.peer).items() if name != "etcd"}
    require(wrk="wrk", dnsperf="dnsperf", ss="iproute2")
    if not (rows := [row for row in ROWS if arguments.only in row]):
        raise SystemExit(f"--only {arguments.only}: the rows are {'; '.join(ROWS)}")
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        works = {}
        for number, (name, make) in enumerate(makers.items()):
            peer = make(Path(folder, name))
            assert isinstance(peer, Pyconsul)
            peer.skip_addresses(number * (SERVERS + 1))
            works[name] = Work(stack.enter_context(Deployment(peer).running()), arguments.tiny, arguments.seconds)
            works[name].fill()
        places = [arguments.at] if arguments.at else PLACES
        for number, place in enumerate(places):
            some = rows[number :: len(places)] if arguments.tiny else rows
            measure_at(place, works, some, arguments.rounds, results.table("through the client agent"))
