"""Plays phases against one program's servers, and describes their cost as a column of a table."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Sequence

from compat.bench.fleet.plan import LEADER_KILLED, Plan, Tally
from compat.bench.fleet.player import playing
from compat.bench.fleet.servers import COUNT, Servers

Column = dict[str, str]
"""Cells by the title of their row."""

UNFINISHED = "not finished"


def measure(servers: Servers, plan: Plan, phases: Sequence[str]) -> Column:
    """Stops after a phase that does not finish. The totals leave out the phase in which the leader is killed."""
    column: Column = {}
    with servers.running(COUNT):
        plan = servers.admit(plan)
        term, steps = servers.term(), servers.long_steps()
        totals: Column = {}
        with playing(plan) as play:
            for phase in phases:
                if phase == LEADER_KILLED:
                    totals = _totals(servers, plan, term, steps)
                    servers.kill_leader()
                tally = _measure_phase(servers, plan, phase, play, column)
                if not tally.finished:
                    break
                servers.closed_connections(plan)
            return column | (totals or _totals(servers, plan, term, steps))


def _measure_phase(servers: Servers, plan: Plan, phase: str, play: Callable[[str], Tally], column: Column) -> Tally:
    began, before = time.monotonic(), servers.processor_seconds()
    tally = play(phase)
    seconds, used = time.monotonic() - began, servers.processor_seconds() - before
    duration = f"{seconds:.1f} s" if tally.finished else f"{UNFINISHED} in {seconds:.0f} s"
    cells = {f"{phase}: CPU (duration)": f"{used:.2f} s ({duration})"}
    if phase == "changes":
        cells["changes: CPU for each"] = f"{used / plan.changes * 1000:.1f} ms"
    if tally.delivered:
        cells[f"{phase}: p50, p99 until a watcher knows"] = f"{tally.p50_ms:,.0f} ms, {tally.p99_ms:,.0f} ms"
    cells[f"{phase}: errors"] = f"{tally.errors:,}"
    print(f"  {phase}:", "; ".join(cells.values()), "errors", tally.last_error, file=sys.stderr)
    column |= cells
    return tally


def _totals(servers: Servers, plan: Plan, first_term: int, steps_before: int) -> Column:
    peak = max(server.rss_bytes(peak=True) for server in servers.servers)
    return {
        "peak memory of the largest server": f"{peak / 1e6:,.0f} MB",
        "elections that nobody caused": str(servers.term() - first_term),
        "connections closed by the servers": f"{servers.closed_connections(plan):,}",
        "steps over 50 ms": str(servers.long_steps() - steps_before),
    }


def table(title: str, columns: dict[str, Column]) -> str:
    """Markdown. A phase has a row of errors only if there were any."""
    lines = [[title, *columns], ["---", *["--:"] * len(columns)]]
    for row in dict.fromkeys(row for column in sorted(columns.values(), key=len, reverse=True) for row in column):
        cells = [column.get(row, "–") for column in columns.values()]
        if not (row.endswith(": errors") and set(cells) <= {"0", "–"}):
            lines.append([row, *cells])
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)
