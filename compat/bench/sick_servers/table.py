"""The results as Markdown, with the cells that miss the goal in bold."""

from collections.abc import Iterator, Sequence

from compat.bench.sick_servers.cells import COLUMNS, STALE, WATCHED, Cell, Result
from compat.bench.sick_servers.faults import FAULTS, ROWS

GOAL_S = 3.0
TOLERANCE_S = 1.0
"""By how much a figure may exceed Consul's: elections and retries take random times."""
SETUPS = {
    ("pyconsul", "pyconsul"): "pyconsul's agent on pyconsul's servers",
    ("pyconsul", "consul"): "Consul's agent on pyconsul's servers",
    ("consul", "consul"): "Consul's agent on Consul's servers",
}
"""By servers and agent."""
LEGEND = f"""\
Seconds without correct service at most, and the number of errors in brackets. `>`: until the fault ended. `–`: the
cluster acknowledged no change to wait for. Bold: over {GOAL_S:.0f} s or an error of a blocking query at pyconsul's
agent; over {TOLERANCE_S:.0f} s later than with Consul's servers at Consul's agent; a stale read; a lost session."""


def is_blind(result: Result, column: str) -> bool:
    """Whether a watcher had nothing to wait for, because no write succeeded from the start of the fault."""
    changes = result.changes
    return column in WATCHED and changes is not None and not changes.ended and changes.after < 1 < changes.seconds


def misses(result: Result, agent: str, column: str, consul: Result | None) -> bool:
    """``consul``: the same row with Consul's servers."""
    cell = result.agents[agent].cells[column]
    if STALE in cell.errors:
        return True
    if agent == "pyconsul":
        return cell.seconds > GOAL_S or (column == "blocking query" and bool(cell.errors))
    if result.servers == "consul" or consul is None or not consul.agents or is_blind(consul, column):
        return False
    theirs = consul.agents[agent].cells[column]
    neither_recovers = not cell.ended and not theirs.ended and theirs.seconds > GOAL_S
    return not neither_recovers and cell.seconds > theirs.seconds + TOLERANCE_S


def figure(cell: Cell, blind: bool) -> str:
    seconds = "–" if blind else f"{'>' if not cell.ended and cell.seconds > 1 else ''}{cell.seconds:.1f}"
    return f"{seconds} ({sum(cell.errors.values())})" if cell.errors else seconds


def figures(result: Result, agent: str, consul: Result | None = None) -> list[str]:
    """One for each column, and the fate of the session."""
    if not result.agents:
        return [f"not injected: {result.evidence}", *[""] * len(COLUMNS)]
    served, texts = result.agents[agent], []
    for column in COLUMNS:
        text = figure(served.cells[column], is_blind(result, column))
        texts.append(f"**{text}**" if misses(result, agent, column, consul) else text)
    return [*texts, "**lost**" if served.session_lost else "kept"]


def tables(results: Sequence[Result]) -> Iterator[str]:
    """The lines of a table for each setup that has results."""
    found = {(result.servers, result.row): result for result in results}
    yield LEGEND
    for (servers, agent), title in SETUPS.items():
        rows = [found[servers, row] for row in ROWS if (servers, row) in found]
        if rows:
            yield f"\n### {title}\n"
            yield f"| sick server | fault | {' | '.join(COLUMNS)} | session |"
            yield "| --- " * (len(COLUMNS) + 3) + "|"
        for result in rows:
            name, role = result.row.split("/")
            fault = FAULTS[name].title + (f" (exited: {', '.join(result.exited)})" if result.exited else "")
            yield f"| {role} | {fault} | {' | '.join(figures(result, agent, found.get(('consul', result.row))))} |"
