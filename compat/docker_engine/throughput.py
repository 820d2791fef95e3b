"""Compares the plugin's networks with Docker's own overlay networks, on the same hosts at the same time.

    python -m compat.docker_engine.throughput

Containers on two hosts are in one network of each kind, and send to each other by turns in each network.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
from pathlib import Path

from compat.docker_engine import package
from compat.docker_engine.engine import with_cluster_store
from compat.docker_engine.plugin import CONFIG, PluginHost, plugin_hosts
from pyconsul.testing.processes import wait_for

ROUNDS = 20
SECONDS = 1.0
RECEIVE = """
import socket
with socket.create_server(("", 5001)) as server:
    print("listening", flush=True)
    connection, _ = server.accept()
    while connection.recv(1 << 20):
        pass
"""
SEND = """
import socket, sys, time
connection = socket.create_connection((sys.argv[1], 5001))
sent, end = 0, time.monotonic() + float(sys.argv[2])
while time.monotonic() < end:
    sent += connection.send(bytes(1 << 20))
print(sent)
"""


def gigabits_per_second(sender: PluginHost, receiver: PluginHost, network: str) -> float:
    address = receiver.address(network)
    server = receiver.start_inside("receiver", [sys.executable, "-c", RECEIVE])
    assert server.stdout is not None
    server.stdout.readline()
    client = sender.start_inside("sender", [sys.executable, "-c", SEND, address, str(SECONDS)])
    sent = int(client.communicate()[0])
    server.communicate()
    return sent * 8 / SECONDS / 1e9


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="throughput-") as name:
        folder = Path(name)
        package.write_image(folder / "image.tar")
        path = package.fetched_engine(*package.OLD)
        with plugin_hosts(folder, path, folder / "image.tar", lambda host: CONFIG | with_cluster_store(host)) as hosts:
            compare(hosts[0], hosts[1])


def compare(one: PluginHost, other: PluginHost) -> None:
    one.create_network("by_plugin")
    wait_for("both have the network", lambda: "by_plugin" in other.engine.networks())
    wait_for("both engines have met", lambda: one.engine.has_met(other.engine) and other.engine.has_met(one.engine))
    one.docker("network", "create", "--driver=overlay", "by_docker")
    for host in (one, other):
        host.run_container("by_plugin")
        host.docker("network", "connect", "by_docker", host.container)
    found: dict[str, list[float]] = {"by_docker": [], "by_plugin": []}
    for number in range(ROUNDS):
        for network in sorted(found, reverse=number % 2 == 1):
            found[network].append(gigabits_per_second(one, other, network))
    for network, speeds in found.items():
        print(f"{network}: {statistics.median(speeds):.2f} Gbit/s (median of {ROUNDS})")
    ratios = [mine / theirs for mine, theirs in zip(found["by_plugin"], found["by_docker"], strict=True)]
    print(f"by_plugin / by_docker: {statistics.median(ratios):.2f} (median of the rounds)")


if __name__ == "__main__":
    main()
