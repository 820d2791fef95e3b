"""The CPU time and peak memory of a server and a client agent during an ordinary day of a fleet.

At scale 1, the fleet has 200 services on 300 hosts, 1,300 instances with a token each, and 1,200 blocking queries. The
agents use ACLs, mutual TLS and gossip encryption. Requests have the forms that consul-template, Prometheus, Traefik and
resolvers send, and ask for gzip. An hour is one pass through all recurring phases, without pauses.

The programs play each seed one after the other, in an order that alternates. The run fails if their answers differ. A
ratio is the peer's figure divided by pyconsul's, so above 1, pyconsul is ahead.
"""

import argparse
import compileall
import math
import sys
import tempfile
from pathlib import Path
from statistics import fmean

from compat.bench.day.inventory import Inventory
from compat.bench.day.play import ROLES, Outcome, play
from compat.bench.peers import PeerMaker, Pyconsul, peer_makers
from compat.bench.results import Results, Table
from tests.support.paths import ROOT

DIFFERENCES_SHOWN_MAX = 8

Figures = dict[str, dict[str, float]]
"""The figures of one row, by program and role. pyconsul is the first program."""


def play_seed(seed: int, makers: dict[str, PeerMaker], scale: float, hours: int) -> dict[str, Outcome]:
    outcomes = {}
    for name, make in makers.items():
        print(f"seed {seed}: {name}", file=sys.stderr, flush=True)
        with tempfile.TemporaryDirectory() as folder:
            peer = make(Path(folder, name))
            assert isinstance(peer, Pyconsul)
            outcomes[name] = play(peer, Inventory(seed, scale), hours)
    return outcomes


def disagreements(seed: int, outcomes: dict[str, Outcome]) -> list[str]:
    """Returns a failure for each peer whose answers are not those of pyconsul."""
    return [
        f"with seed {seed}, {name} and pyconsul differ in their answers to {len(questions)} questions, such as: "
        + "; ".join(questions[:DIFFERENCES_SHOWN_MAX])
        for name, outcome in outcomes.items()
        if (questions := outcome.answers.differences(outcomes["pyconsul"].answers))
    ]


def record_row(table: Table, title: str, figures: Figures, unit: str) -> None:
    """An agent that has had nothing to do in a phase may have used no time at all, which gives no ratio."""
    ours, peers = figures["pyconsul"], list(figures)[1:]
    ratios = {name: f"ratio to {name}" if len(peers) > 1 else "ratio" for name in peers}
    for role in ROLES:
        for name in figures:
            table.add(title, f"{role}: {name}", figures[name][role], unit)
        for name, column in ratios.items():
            if ours[role] and figures[name][role]:
                table.add(title, f"{role}: {column}", figures[name][role] / ours[role])
    for name, column in ratios.items():
        table.add(title, f"both: {column}", sum(figures[name].values()) / sum(ours.values()))


def record(table: Table, days: dict[str, list[Outcome]], seeds: list[int]) -> None:
    """``days`` has each program's outcome for each seed. The rows of the single seeds show how much the days vary."""
    phases = list(days["pyconsul"][0].seconds[ROLES[0]])

    def milliseconds(chosen: list[str], among: slice = slice(None)) -> Figures:
        return {
            name: {
                role: 1000 * fmean(sum(day.seconds[role][phase] for phase in chosen) for day in outcomes[among])
                for role in ROLES
            }
            for name, outcomes in days.items()
        }

    for phase in phases:
        record_row(table, phase, milliseconds([phase]), "ms")
    record_row(table, "the whole day", milliseconds(phases), "ms")
    for place, seed in enumerate(seeds if len(seeds) > 1 else []):
        record_row(table, f"… with seed {seed}", milliseconds(phases, slice(place, place + 1)), "ms")
    peaks = {
        name: {role: fmean(day.peak_bytes[role] for day in outcomes) / 2**20 for role in ROLES}
        for name, outcomes in days.items()
    }
    record_row(table, "peak memory", peaks, "MiB")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    others = "consul=PATH, or another build of pyconsul by any other name"
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PATH", help=others)
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2, 3], metavar="SEED", help="default: 1 2 3")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the fleet and its requests")
    parser.add_argument("--hours", type=int, default=6, help="default: 6")


def run(arguments: argparse.Namespace, results: Results) -> None:
    seeds, scale, hours = list(dict.fromkeys(arguments.seeds)), arguments.scale, arguments.hours
    if not 0 < scale < math.inf or hours < 1:
        raise SystemExit(f"--scale {scale:g} --hours {hours}: both must be above 0")
    makers = {name: make for name, make in peer_makers(arguments.peer).items() if name != "etcd"}
    for package in (
        "pyconsul",
        "cli",
    ):  # An installation has bytecode. Without it, the start costs three times as much.
        compileall.compile_dir(ROOT / package, quiet=1)
    days: dict[str, list[Outcome]] = {name: [] for name in makers}
    for place, seed in enumerate(seeds):
        outcomes = play_seed(seed, dict(reversed(makers.items())) if place % 2 else makers, scale, hours)
        results.failures += disagreements(seed, outcomes)
        for name, outcome in outcomes.items():
            days[name].append(outcome)
    table = results.table(f"CPU time of a day, at scale {scale:g}")
    record(table, days, seeds)
    if len(seeds) > 1:
        table.notes.append("The rows that name no seed have the means of all seeds, and the ratios of these means.")
    if len(makers) > 1:
        table.notes.append(f"{sum(len(day.answers) for day in days['pyconsul']):,} answers were compared.")
