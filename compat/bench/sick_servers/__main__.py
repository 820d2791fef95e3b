"""Makes one server of three sick, and measures what clients get through a client agent. Needs root on Linux.

Each run replaces its earlier result in the folder, and the tables show all results there.
"""

import argparse
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path

import msgspec

from compat.bench.sick_servers.cells import Result
from compat.bench.sick_servers.faults import FAULTS, ROWS
from compat.bench.sick_servers.isolation import ROOT
from compat.bench.sick_servers.run import FAULT_S, Plan, measure
from compat.bench.sick_servers.table import figures, tables
from compat.real_consul import consul_release
from pyconsul.testing.processes import PYCONSUL
from tests.support.netns import reason_against

KINDS = ("pyconsul", "consul")


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(prog="python -m compat.bench.sick_servers", description=__doc__)
    made.add_argument(
        "--rows", nargs="*", default=ROWS, choices=[*FAULTS, *ROWS], metavar="FAULT[/ROLE]",
        help=f"default: all; empty: only print the tables. Faults: {', '.join(FAULTS)}. Roles: leader, follower",
    )  # fmt: skip
    made.add_argument("--servers", nargs="+", default=KINDS, choices=KINDS, help="whose servers; default: both")
    made.add_argument("--program", type=Path, help="the pyconsul to measure; default: that of this checkout")
    made.add_argument("--results", type=Path, default=ROOT / "build/sick-servers", help="folder of results and logs")
    made.add_argument("--seconds", type=float, default=FAULT_S, help="how long each fault lasts")
    made.add_argument("--parallel", type=int, default=3, help="runs at the same time; default: 3")
    return made


def run_all(plans: list[Plan], parallel: int) -> bool:
    """Saves each result beside its logs. Returns whether all runs had one."""
    complete = True
    with ThreadPoolExecutor(parallel) as pool, ExitStack() as stack:
        stack.callback(pool.shutdown, cancel_futures=True)  # after an interrupt
        runs = {pool.submit(measure, plan): plan for plan in plans}
        for number, done in enumerate(as_completed(runs), 1):
            plan = runs[done]
            file = Path(plan.logs, "result.json")
            try:
                result = done.result()
            except RuntimeError as error:
                complete, told = False, f"failed: {error}"
                file.unlink(missing_ok=True)
            else:
                file.write_bytes(msgspec.json.format(msgspec.json.encode(result)))
                told = "".join(f"\n    {agent}: {' | '.join(figures(result, agent))}" for agent in result.agents)
                told = f"{result.evidence}; probes lagged {result.lag_s} s{told}"
            print(f"[{number}/{len(plans)}] {plan.row}, servers of {plan.servers}: {told}", file=sys.stderr)
    return complete


def main() -> int:
    given = parser().parse_args()
    rows = [row for row in ROWS if row in given.rows or row.split("/")[0] in given.rows]
    plans = []
    if rows:
        if reason := reason_against():
            sys.exit(reason)
        ours = [str(given.program.absolute())] if given.program else PYCONSUL
        programs = {"pyconsul": ours, "consul": [consul_release.program()]}
        for servers in given.servers:
            agents = list(KINDS) if servers == "pyconsul" else ["consul"]
            for row in rows:
                logs = given.results.absolute() / servers / row.replace("/", "-")
                plans.append(Plan(row, servers, agents, programs, str(logs), given.seconds))
    complete = run_all(plans, given.parallel)
    saved = [msgspec.json.decode(file.read_bytes(), type=Result) for file in given.results.glob("*/*/result.json")]
    print("\n".join(tables(saved)))
    return 0 if complete else 1


if __name__ == "__main__":
    sys.exit(main())
