"""Makes all servers slow, and compares what clients get from pyconsul, its release 0.3.0 and Consul. Needs root.

Runs what the folder of results lacks, and repeats the seeds that look worse. Exits with 1 if one stays worse.
"""

import argparse
import shutil
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from compat.bench.sick_servers.all_slow import verdict
from compat.bench.sick_servers.all_slow.run import SeedPlan, SeedResult, measure
from compat.bench.sick_servers.all_slow.verdict import CONSUL, OURS, PROGRAMS, RELEASE
from compat.bench.sick_servers.isolation import ROOT
from compat.real_consul import consul_release
from pyconsul.testing.processes import PYCONSUL
from tests.releases.released import RELEASES
from tests.support.netns import reason_against
from tests.support.slow_conditions import MIXES, Conditions


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(prog="python -m compat.bench.sick_servers.all_slow", description=__doc__)
    made.add_argument("--seeds", nargs="+", type=int, default=range(1, len(MIXES) + 1), help="default: 1 to 12")
    made.add_argument("--only", nargs="*", default=PROGRAMS, choices=PROGRAMS, help="what may run; empty: only print")
    made.add_argument("--keep", action="store_true", help="reuse the results of pyconsul too, not only the baselines")
    made.add_argument("--no-repeat", action="store_true", help="do not repeat the seeds that look worse")
    made.add_argument("--program", type=Path, help="the pyconsul to measure; default: that of this checkout")
    made.add_argument("--results", type=Path, default=ROOT / "build/all-slow", help="folder of results and logs")
    made.add_argument("--parallel", type=int, default=4, help="runs at the same time; default: 4")
    return made


def command_of(name: str, ours: Path | None, scratch: Path) -> Sequence[str]:
    if name == CONSUL:
        return [consul_release.program()]
    if name == RELEASE:
        return next(each for each in RELEASES if each.version == RELEASE).program(scratch / RELEASE)
    return [str(ours.absolute())] if ours else PYCONSUL


def saved_runs(folder: Path, seed: int) -> verdict.Runs:
    """Without those from a time when the seed meant other conditions."""
    runs = {}
    for name in PROGRAMS:
        files = folder.glob(f"{name}/{seed}/*/result.json")
        results = [msgspec.json.decode(file.read_bytes(), type=SeedResult) for file in files]
        runs[name] = [each for each in results if each.conditions == str(Conditions.of(seed))]
    return runs


def run_and_save(plan: SeedPlan) -> bool:
    """Returns whether the run had a result."""
    try:
        result = measure(plan)
    except RuntimeError as error:
        print(f"{plan.logs} failed: {error}", file=sys.stderr)
        return False
    Path(plan.logs, "result.json").write_bytes(msgspec.json.format(msgspec.json.encode(result)))
    figures = "; ".join(f"{each.title}: {each.of([result])}" for each in verdict.CRITERIA)
    print(f"{plan.logs}: {figures}; event: {result.event}", file=sys.stderr)
    return True


def main() -> int:
    given = parser().parse_args()
    folder, complete = given.results.absolute(), True
    if given.only and (reason := reason_against()):
        sys.exit(reason)
    for seed in given.seeds:
        if OURS in given.only and not given.keep and (earlier := folder / OURS / str(seed)).exists():
            shutil.rmtree(earlier)
    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(given.parallel) as pool:
        commands = {name: command_of(name, given.program, Path(scratch)) for name in given.only}
        while True:
            seeds = {seed: saved_runs(folder, seed) for seed in given.seeds}
            plans = [
                SeedPlan(seed, command, f"{folder}/{name}/{seed}/{len(runs[name]) + 1}")
                for name, command in commands.items()
                for seed, runs in seeds.items()
                if not runs[name] or (not given.no_repeat and name in verdict.to_repeat(runs))
            ]
            if not plans or not complete:
                break
            complete = False not in list(pool.map(run_and_save, plans))
    print("\n".join(verdict.table(seeds)))
    return 0 if complete and not any(map(verdict.better_baselines, seeds.values())) else 1


if __name__ == "__main__":
    sys.exit(main())
