"""GET and PUT through a client agent of Consul, whose three servers are pyconsul's and Consul's in turn.

Needs ``wrk``.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

from compat.bench import load
from compat.bench.peers import Consul, Peer, PeerProcess, Pyconsul
from compat.bench.results import Results
from compat.bench.rows import Values

SERVERS = 3
SECONDS = 3
CONNECTIONS = (64, 1)


def measure(peer: Peer, consul: str) -> Values:
    """Requests a second. The agent asks one server of its choice: a follower, two times out of three."""
    values: Values = {}
    with peer.running(SERVERS):
        address = peer.address(SERVERS)
        command = [
            consul, "agent", "-node=host", f"-data-dir={peer.folder / 'host'}", f"-bind={address}",
            f"-client={address}", f"-retry-join={peer.address(0)}", "-log-level=warn", Consul.QUIET,
        ]  # fmt: skip
        agent = PeerProcess(address, peer.http_port, command, peer.folder / "host.log")
        agent.start()
        try:
            peer.wait_for_write(agent)
            for connections in CONNECTIONS:
                rates = {
                    "GET": load.get_rate(peer, agent, "ready", "", connections, SECONDS),
                    "PUT": load.put_rate(peer, agent, connections, SECONDS),
                }
                for name, rate in rates.items():
                    if rate.errors:
                        raise RuntimeError(f"{name}: {rate.errors} of {rate.requests} requests failed")
                    values[f"{name}, {connections} at a time"] = rate.per_second
        finally:
            agent.kill()
    return values


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("consul", help="the path of its program")
    parser.add_argument("--rounds", type=int, default=3)


def run(arguments: argparse.Namespace, results: Results) -> None:
    table = results.table("through a client agent of Consul")
    for _ in range(arguments.rounds):
        with tempfile.TemporaryDirectory() as root:
            ours = measure(Pyconsul(Path(root, "pyconsul")), arguments.consul)
            theirs = measure(Consul(Path(root, "consul"), arguments.consul), arguments.consul)
        for row in ours:
            table.add(row, "pyconsul", ours[row], "/s")
            table.add(row, "consul", theirs[row], "/s")
            table.add(row, "ratio", ours[row] / theirs[row])
