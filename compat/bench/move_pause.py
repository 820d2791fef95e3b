"""Measures the pause that programs see while ``pyconsul migrate -agents`` moves 20 agents of Consul. Takes a minute.

At each agent, a write, a read and a DNS lookup are repeated. A pause lasts from one success to the next, so it is too
long by up to ``EVERY_S``.
"""

from __future__ import annotations

import argparse
import socket
import statistics
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory

import dns.message

from compat.bench.results import Results
from compat.real_consul import consul_release
from compat.real_consul.moving_fleet import MANAGEMENT, MANY_HOSTS, Fleet, put
from pyconsul.testing.processes import CLOCK, PYCONSUL, AgentProcess

EVERY_S = 0.2
TIMEOUT_S = 10.0
DNS_PORT = 8600


def write(host: AgentProcess) -> bool:
    return host.request("PUT", f"/v1/kv/beat/{host.name}", str(CLOCK.monotonic()).encode(), TIMEOUT_S).status == 200


def read(host: AgentProcess) -> bool:
    return host.request("GET", f"/v1/kv/lock/{host.name}", timeout_s=TIMEOUT_S).status == 200


def look_up(host: AgentProcess) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.settimeout(TIMEOUT_S)
        udp.sendto(dns.message.make_query(f"{host.name}.node.consul", "A").to_wire(), (host.address, DNS_PORT))
        return bool(dns.message.from_wire(udp.recv(4096)).answer)


KINDS = {"writes": write, "reads": read, "DNS": look_up}


@contextmanager
def pauses(hosts: Sequence[AgentProcess]) -> Iterator[dict[str, list[float]]]:
    """Afterwards, it has for each kind of request the longest pause of each host."""
    stop = threading.Event()
    found: dict[str, list[float]] = {kind: [] for kind in KINDS}

    def repeat(host: AgentProcess, attempt: Callable[[AgentProcess], bool], results: list[float]) -> None:
        last, longest = CLOCK.monotonic(), 0.0
        while not stop.wait(EVERY_S):
            succeeded = False
            with suppress(OSError, HTTPException):
                succeeded = attempt(host)
            longest = max(longest, CLOCK.monotonic() - last)
            if succeeded:
                last = CLOCK.monotonic()
        results.append(longest)

    threads = [
        threading.Thread(target=repeat, args=(host, KINDS[kind], found[kind])) for host in hosts for kind in KINDS
    ]
    for thread in threads:
        thread.start()
    try:
        yield found
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--back", action="store_true", help="measure the way back to Consul, too")


def run(arguments: argparse.Namespace, results: Results) -> None:
    with TemporaryDirectory() as folder, ExitStack() as stack:
        fleet = Fleet(stack, Path(folder), consul_release.program(), MANY_HOSTS)
        for host in fleet.hosts:
            put(host, "/v1/agent/token/default", {"Token": MANAGEMENT})  # for DNS
        for name, program in [("pyconsul", PYCONSUL), ("consul", fleet.consul)][: 2 if arguments.back else 1]:
            servers = fleet.start.servers(name, program)
            with pauses(fleet.hosts) as found:
                code, _ = fleet.migrate(servers)
            if code:
                sys.exit(code)
            fleet.servers = servers
            for kind, each in found.items():
                for column, pick in (("least", min), ("median", statistics.median), ("most", max)):
                    results.table(f"to {name}").add(kind, column, pick(each), "s")
