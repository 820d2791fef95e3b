"""The gossip core in simulated clusters, beside what the formulas of SWIM, Lifeguard and Serf predict."""

from __future__ import annotations

import argparse
from statistics import mean

from compat.bench.results import Results
from tests.sim import gossip_tables as model


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("sizes", nargs="+", type=int, metavar="MEMBERS")
    parser.add_argument("--loss", nargs="+", type=float, default=[0.0, 0.05, 0.2])
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--watched", type=float, default=model.WATCHED_SECONDS, help="seconds without a crash")


def run(arguments: argparse.Namespace, results: Results) -> None:
    table = results.table("members, loss")
    table.notes.append(f"Means of {arguments.seeds} seeds.")
    for size in arguments.sizes:
        for loss in arguments.loss:
            runs = [model.measure(size, loss, seed, arguments.watched) for seed in range(1, arguments.seeds + 1)]
            row, false_dead = f"{size}, {loss:.0%}", model.false_dead_formula(size, loss, arguments.watched)
            for column, measured, predicted, unit in (
                ("crash", [each.crash for each in runs], model.crash_formula(size), "s"),
                ("event", [each.event for each in runs], model.event_formula(size, loss), "s"),
                ("false deaths", [each.false_dead for each in runs], false_dead, ""),
                ("datagrams", [each.datagrams_per_second for each in runs], model.datagrams_formula(size, loss), "/s"),
            ):
                table.add(row, column, mean(measured), unit)
                table.add(row, f"{column}, predicted", predicted, unit)
            table.add(row, "longest false death", max(each.longest_dead for each in runs), "s")
