"""What a fleet of client agents costs three servers: of this checkout, and of other programs in turn.

One table for each scenario. Needs Linux and Go.
"""

import argparse
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from compat import downloads
from compat.bench.fleet.measure import LONG_STEPS, measure
from compat.bench.fleet.plan import FLEET_PHASES, GOSSIP_PHASES, LEADER_KILLED, OWN_PROTOCOLS, Plan
from compat.bench.fleet.servers import Servers
from compat.bench.results import Results
from compat.real_consul.consul_release import require_inlining, version_of

SCENARIOS = ("streaming", "blocking", *OWN_PROTOCOLS, "gossip", "one-change")
CONSUL = "consul"
SUBSCRIBERS = 100


def add_arguments(parser: argparse.ArgumentParser) -> None:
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


def programs_of(arguments: argparse.Namespace) -> dict[str, str]:
    """The path of each program to run; empty for this checkout. Raises SystemExit."""
    programs = {"pyconsul": ""}
    for name, _, path in (text.partition("=") for text in arguments.peer):
        if not (found := shutil.which(path)) or (name == CONSUL) != bool(version_of(found)):
            raise SystemExit(f"--peer {name}={path}: give consul=PATH for a Consul, or NAME=PATH for a pyconsul")
        require_inlining(found)
        programs[name] = found
    names = arguments.only.split(",") if arguments.only else list(programs)
    if not set(names) <= set(programs):
        raise SystemExit(f"--only: choose from {', '.join(programs)}")
    return {name: programs[name] for name in names}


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
    name: str, title: str, plan: Plan, phases: tuple[str, ...], arguments: argparse.Namespace, results: Results
) -> None:
    def add(row: str, value: float, unit: str) -> None:
        if (name, row) != (CONSUL, LONG_STEPS):
            results.table(title).add(row, name, value, unit)

    print(f"{title}: {name}", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="fleet-") as folder:
        try:
            unfinished = measure(Servers(Path(folder), arguments.programs[name], arguments.secure), plan, phases, add)
        finally:
            if arguments.logs:
                only_logs = shutil.ignore_patterns("[0-9]", "*.pem", "*.json")
                shutil.copytree(folder, arguments.logs / title / name, ignore=only_logs, dirs_exist_ok=True)
    if unfinished:
        results.failures.append(f"{title}: {name} has not finished the phase {unfinished}")


def run(arguments: argparse.Namespace, results: Results) -> None:
    if arguments.secure and "gossip" in arguments.scenarios:
        raise SystemExit("--secure: gossip is played without encryption and ACLs")
    arguments.programs = programs_of(arguments)
    if not set(arguments.scenarios) <= set(OWN_PROTOCOLS):
        downloads.fleet_player(quick=False)
    for title, plan, phases in runs(arguments):
        results.table(title).notes.append(f"{arguments.rate} changes per second for {arguments.seconds:g} s.")
        for name in arguments.programs:
            if name != CONSUL or plan.protocol not in OWN_PROTOCOLS:
                measure_program(name, title, plan, phases, arguments, results)
