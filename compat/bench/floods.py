"""Loads the leader of three servers with the worst work that clients may ask for, and shows what it costs consensus.

For each flood: the longest time for which one piece of work kept the leader's event loop (0: below 50 ms), how long a
follower heard nothing of the leader, and how many elections there were. A heartbeat is due every 100 ms, and followers
look for a new leader after 700.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

from compat.bench.results import Results
from tests.process.load.floods import FLOODS, SECONDS, costs


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", choices=FLOODS, default=list(FLOODS), metavar="FLOOD", help="%(choices)s")


def run(arguments: argparse.Namespace, results: Results) -> None:
    table = results.table("flood")
    with tempfile.TemporaryDirectory() as folder:
        for name, cost in costs(Path(folder), arguments.only, SECONDS):
            table.add(name, "blocked", cost.blocked_ms, "ms")
            table.add(name, "silent", cost.silent_ms, "ms")
            table.add(name, "elections", cost.elections)
            table.add(name, "responses", cost.answered_bytes / 1e6, "MB")
            if cost.where:
                table.notes.append(f"{name}: {cost.where}")
