"""GET and PUT through a client agent of Consul, whose three servers are pyconsul's and Consul's in turn.

    python -m compat.bench.through_agent PATH/consul [--rounds 3]

Needs ``wrk``.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
from pathlib import Path

from compat.bench import load, report
from compat.bench.peers import Consul, Peer, Pyconsul, Server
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
        agent = Server(address, peer.http_port, command, peer.folder / "host.log")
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


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("consul")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    ours, theirs = list[Values](), list[Values]()
    for _ in range(arguments.rounds):
        with tempfile.TemporaryDirectory() as root:
            ours.append(measure(Pyconsul(Path(root, "pyconsul")), arguments.consul))
            theirs.append(measure(Consul(Path(root, "consul"), arguments.consul), arguments.consul))
    print(f"{report.machine()}; medians of {arguments.rounds} rounds, load from the same machine\n")
    print("| work | pyconsul | consul | ratio |\n| --- | --- | --- | --- |")
    for row in ours[0]:
        here, there = (statistics.median(values[row] for values in rounds) for rounds in (ours, theirs))
        print(f"| {row} | {here:,.0f}/s | {there:,.0f}/s | {here / there:.2f} |")


if __name__ == "__main__":
    main()
