"""Compares the plugin's networks with Docker's own overlay networks, on the same hosts at the same time.

Containers on two hosts are in one network of each kind, and send to each other by turns in each network.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from compat.bench.results import Results, Table
from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import with_cluster_store
from compat.platforms.docker_engine.plugin import CONFIG, PluginHost, plugin_hosts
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


def run(arguments: argparse.Namespace, results: Results) -> None:
    with tempfile.TemporaryDirectory(prefix="throughput-") as name:
        folder = Path(name)
        package.write_image(folder / "image.tar")
        path = package.fetched_engine("old")
        with plugin_hosts(folder, path, folder / "image.tar", lambda host: CONFIG | with_cluster_store(host)) as hosts:
            compare(hosts[0], hosts[1], results.table("between two hosts"))


def compare(one: PluginHost, other: PluginHost, table: Table) -> None:
    one.create_network("by_plugin")
    wait_for("both have the network", lambda: "by_plugin" in other.engine.networks())
    wait_for("both engines have met", lambda: one.engine.has_met(other.engine) and other.engine.has_met(one.engine))
    one.docker("network", "create", "--driver=overlay", "by_docker")
    for host in (one, other):
        host.run_container("by_plugin")
        host.docker("network", "connect", "by_docker", host.container)
    for number in range(ROUNDS):
        networks = sorted(("by_docker", "by_plugin"), reverse=number % 2 == 1)
        speeds = {network: gigabits_per_second(one, other, network) for network in networks}
        table.add("TCP", "Docker", speeds["by_docker"], "Gbit/s")
        table.add("TCP", "plugin", speeds["by_plugin"], "Gbit/s")
        table.add("TCP", "ratio", speeds["by_plugin"] / speeds["by_docker"])
