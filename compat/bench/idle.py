"""Measures quiet agents: a single server, and three servers with a client agent.

Each server gets the requests of a Docker engine that starts no container. The client agent gets none.
All programs run at the same time, with their default timing. CPU time and wake-ups are those of all threads.
"""

import argparse
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from compat.bench.peers import Peer, PeerProcess, Pyconsul, peer_makers
from compat.bench.resting_engine import RestingEngine
from compat.bench.results import Results

MIB = 1_048_576
AGENTS = 5


def scheduled(agent: PeerProcess) -> tuple[float, int, int]:
    """The time now, the agent's CPU time in nanoseconds, and how often one of its threads was given a core."""
    assert agent.process is not None
    threads = [path.read_text().split() for path in Path(f"/proc/{agent.process.pid}/task").glob("*/schedstat")]
    return time.monotonic(), sum(int(each[0]) for each in threads), sum(int(each[2]) for each in threads)


def start_agents(single: Peer, cluster: Peer, stack: ExitStack, engines: list[RestingEngine]) -> dict[str, PeerProcess]:
    """Returns them by role, and adds the servers' engines to ``engines``."""
    (alone,) = stack.enter_context(single.running(1))
    servers = stack.enter_context(cluster.running(3))
    assert isinstance(cluster, Pyconsul)
    client = stack.enter_context(cluster.client_agent())
    engines += (stack.enter_context(RestingEngine(server).running()) for server in (alone, *servers))
    leader, follower = cluster.leader_and_follower()
    return {"single server": alone, "leader of three": leader, "follower": follower, "client agent": client}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    others = "consul=PATH, or another build of pyconsul by any other name"
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH", help=others)
    parser.add_argument("--settle", type=float, default=20, metavar="SECONDS", help="the wait after the last start")
    parser.add_argument("--seconds", type=float, default=20, help="the length of a round")
    parser.add_argument("--rounds", type=int, default=3)


def run(arguments: argparse.Namespace, results: Results) -> None:
    makers = {name: make for name, make in peer_makers(arguments.peer).items() if name != "etcd"}
    table, agents = results.table("idle"), {}
    engines: list[RestingEngine] = []
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        for place, (name, make) in enumerate(makers.items()):
            single, cluster = make(Path(folder, name, "single")), make(Path(folder, name, "cluster"))
            single.skip_addresses(place * AGENTS)
            cluster.skip_addresses(place * AGENTS + 1)
            agents |= {(role, name): agent for role, agent in start_agents(single, cluster, stack, engines).items()}
        time.sleep(arguments.settle)
        for _ in range(arguments.rounds):
            before = list(map(scheduled, agents.values()))
            time.sleep(arguments.seconds)
            for ((role, name), agent), old in zip(agents.items(), before, strict=True):
                seconds, cpu_ns, wake_ups = (now - then for now, then in zip(scheduled(agent), old, strict=True))
                table.add(f"{role}: share of a core", name, cpu_ns / 1e7 / seconds, "%")
                table.add(f"{role}: wake-ups", name, wake_ups / seconds, "/s")
                table.add(f"{role}: memory", name, agent.rss_bytes() / MIB, "MiB")
        for engine in engines:
            engine.check()
