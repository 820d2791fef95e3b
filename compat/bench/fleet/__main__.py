"""What a fleet of client agents costs three servers: of this checkout, and of other programs in turn.

    python -m compat.bench.fleet streaming gossip --agents 5000 --peer consul=/usr/local/bin/consul

Prints a Markdown table for each scenario, and its progress to standard error. Needs Linux and Go.
"""

from __future__ import annotations

import argparse
import resource
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from compat.bench import report
from compat.bench.fleet.measure import UNFINISHED, Column, measure, table
from compat.bench.fleet.plan import FLEET_PHASES, GOSSIP_PHASES, LEADER_KILLED, Plan
from compat.bench.fleet.player import consul_agents
from compat.bench.fleet.servers import Servers
from compat.real_consul.consul_release import VERSION, is_the_release

SCENARIOS = ("streaming", "blocking", "forwarding", "gossip", "one-change")
CONSUL = "consul"
SUBSCRIBERS = 100


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.fleet", description=__doc__.partition("\n")[0])
    add = parser.add_argument
    add("scenarios", nargs="+", choices=SCENARIOS)
    add("--agents", type=int, default=1000)
    add("--seconds", type=float, default=10.0, help="of changes, and of members that stay")
    add("--rate", type=int, default=20, help="changes per second")
    add("--patience", type=float, default=300.0, help="seconds after which a phase is given up")
    add("--secure", action="store_true", help="mutual TLS, ACLs, and a token for each agent; not for gossip")
    add("--kill-leader", action="store_true", help="end with kill -9 of the leader, and a change of every service")
    add("--peer", action="append", default=[], metavar="NAME=PATH", help="consul, or a pyconsul by any other name")
    add("--only", metavar="NAME,NAME", help="the programs to run; this checkout is pyconsul")
    add("--logs", type=Path, metavar="FOLDER", help="keep the servers' logs there")
    arguments = parser.parse_args()
    if arguments.secure and "gossip" in arguments.scenarios:
        parser.error("gossip is played without encryption and ACLs")
    programs = {"pyconsul": ""}
    for name, _, path in (text.partition("=") for text in arguments.peer):
        if not (found := shutil.which(path)) or (name == CONSUL) != is_the_release(found):
            parser.error(f"--peer {name}={path}: give consul=PATH for Consul {VERSION}, or NAME=PATH for a pyconsul")
        programs[name] = found
    names = arguments.only.split(",") if arguments.only else list(programs)
    if not set(names) <= set(programs):
        parser.error(f"--only: choose from {', '.join(programs)}")
    arguments.programs = {name: programs[name] for name in names}
    return arguments


def runs(arguments: argparse.Namespace) -> Iterator[tuple[str, Plan, tuple[str, ...]]]:
    """The title, plan and phases of each table."""
    common = {"rate": arguments.rate, "seconds": arguments.seconds, "patience": arguments.patience}
    secure = ", TLS and ACLs" if arguments.secure else ""
    for scenario in arguments.scenarios:
        if scenario == "one-change":
            for each in (1, 10):
                plan = Plan("streaming", SUBSCRIBERS, each, instances=SUBSCRIBERS * each, watches=1, **common)
                title = f"{SUBSCRIBERS} subscribers of {plan.instances:,} instances{secure}"
                yield title, plan, ("register", "follow", "changes")
        else:
            last = (LEADER_KILLED,) if arguments.kill_leader else ()
            phases = GOSSIP_PHASES if scenario == "gossip" else FLEET_PHASES + last
            yield f"{arguments.agents:,} agents, {scenario}{secure}", Plan(scenario, arguments.agents, **common), phases


def measure_program(
    name: str, title: str, plan: Plan, phases: tuple[str, ...], arguments: argparse.Namespace
) -> Column:
    print(f"{title}: {name}", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="fleet-") as folder:
        try:
            column = measure(Servers(Path(folder), arguments.programs[name], arguments.secure), plan, phases)
        finally:
            if arguments.logs:
                only_logs = shutil.ignore_patterns("[0-9]", "*.pem", "*.json")
                shutil.copytree(folder, arguments.logs / title / name, ignore=only_logs, dirs_exist_ok=True)
    if name == CONSUL:
        del column["steps over 50 ms"]
    return column


def main() -> int:
    arguments = parse_arguments()
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    if set(arguments.scenarios) != {"forwarding"}:
        consul_agents()
    print(f"{report.machine()}; {arguments.rate} changes per second for {arguments.seconds:g} s\n")
    unfinished = False
    for title, plan, phases in runs(arguments):
        names = [name for name in arguments.programs if (name, plan.protocol) != (CONSUL, "forwarding")]
        text = table(title, {name: measure_program(name, title, plan, phases, arguments) for name in names})
        print(text, flush=True)
        unfinished |= UNFINISHED in text
    return int(unfinished)


if __name__ == "__main__":
    sys.exit(main())
