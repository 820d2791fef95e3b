"""Measures which share of mutmut's mutants a package's own tests kill. Exits with 1 if a score is below the goal."""

import argparse
import importlib.metadata
import os
import random
import subprocess
import sys
import tempfile
import tomllib
from collections import Counter
from pathlib import Path

from tests.mutation.runner import Runner
from tests.support.paths import ROOT

MUTMUT_VERSION = "3.10.0"
"""Exact, because its operators are no public interface, and decide which mutants a seed selects."""
GOAL = 0.95
QUOTA_TESTS = ["tests/unit/server/test_quota.py", "tests/unit/server/test_capacity_warnings.py"]
OVERLAY_TESTS = ["tests/unit/docker_network/overlay", "tests/sim/test_overlay_sim.py"]
RESTORE_TESTS = ["tests/unit/server/test_archives.py", "tests/unit/api/test_snapshot.py"]
TARGETS = {
    "raft": ["tests/unit/raft", "tests/trace"],
    "server/replication": ["tests/unit/server/replication"],
    "storage/wal.py": ["tests/unit/storage"],
    "acl/authorizer.py": ["tests/unit/acl"],
    "server/capacity/quota.py": QUOTA_TESTS,
    "server/capacity/disk_limits.py": QUOTA_TESTS,
    "state/fsm/growth.py": [
        "tests/unit/state/fsm/test_growth.py",
        "tests/unit/state/test_last_backup.py",
        *QUOTA_TESTS,
    ],
    "server/backups/archives.py": RESTORE_TESTS,
    "server/backups/restore_spool.py": RESTORE_TESTS,
    "docker_network/overlay/controller.py": OVERLAY_TESTS,
    "docker_network/overlay/allocations.py": OVERLAY_TESTS,
}


def install_mutmut() -> None:
    if [found.version for found in importlib.metadata.distributions(name="mutmut")] != [MUTMUT_VERSION]:
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", f"mutmut=={MUTMUT_VERSION}"], check=True)
        importlib.invalidate_caches()


def equivalent_keys() -> set[str]:
    groups = tomllib.loads(Path(__file__).with_name("equivalent.toml").read_text()).get("equivalent", [])
    return {key for group in groups for key in group["mutants"]}


def score(target: str, tests: list[str], arguments: argparse.Namespace) -> int:
    """Prints the survivors and the score of a file or folder, and returns the exit code."""
    from tests.mutation.mutants import mutants_of

    path = Path("pyconsul", target)
    files = sorted(path.rglob("*.py")) if path.is_dir() else [path]
    everything = [mutant for file in files for mutant in mutants_of(file)]
    mutants = [mutant for mutant in everything if not arguments.only or any(x in mutant.key for x in arguments.only)]
    if 0 < arguments.sample < len(mutants):
        chosen = random.Random(arguments.seed).sample(range(len(mutants)), arguments.sample)
        mutants = [mutants[number] for number in sorted(chosen)]
    equivalent, counts = equivalent_keys(), Counter[str]()
    print(f"{target}: {len(mutants)} of {len(everything)} mutants, seed {arguments.seed}", flush=True)

    def work(runner: Runner) -> None:
        for done, mutant in enumerate(mutants, 1):
            killed, listed = runner.kills(mutant), mutant.key in equivalent
            counts["killed" if killed else "equivalent" if listed else "survived"] += 1
            if killed == listed:
                verdict = "killed, but listed as equivalent" if killed else "survived"
                print(f"{verdict}: {mutant.diff()}\n  key: {mutant.key}", flush=True)
            if done % 20 == 0:
                print(f"{done}/{len(mutants)}", file=sys.stderr, flush=True)

    with tempfile.TemporaryDirectory(prefix="mutants-") as scratch:
        if Runner(tests, Path(scratch), work).run():
            return 2
    share = counts["killed"] / max(1, counts["killed"] + counts["survived"])
    numbers = ", ".join(f"{counts[verdict]} {verdict}" for verdict in ("killed", "survived", "equivalent"))
    print(f"{target}: {share:.1%} ({numbers})", flush=True)
    return int(share < GOAL)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("targets", nargs="*", default=list(TARGETS), help="files or folders in pyconsul/")
    parser.add_argument("--sample", type=int, default=100, help="mutants per target; 0: all")
    parser.add_argument("--seed", type=int, default=1, help="selects the sample, and seeds the tests")
    parser.add_argument("--tests", nargs="+", help="run these instead of the target's own tests")
    parser.add_argument("--only", nargs="+", metavar="TEXT", help="only mutants whose key contains one of these")
    arguments = parser.parse_args()
    os.chdir(ROOT)
    os.environ["TEST_SEED"] = str(arguments.seed)
    install_mutmut()
    if len(arguments.targets) > 1:  # pytest collects once per process
        options = [word for word in sys.argv[1:] if word not in arguments.targets]
        commands = ([sys.executable, "-m", "tests.mutation", target, *options] for target in arguments.targets)
        return max(subprocess.run(command).returncode for command in commands)
    (target,) = arguments.targets
    tests = arguments.tests or next((own for name, own in TARGETS.items() if Path(target).is_relative_to(name)), None)
    if not tests or not Path("pyconsul", target).exists():
        parser.error(f"{target} must be in {', '.join(TARGETS)}, or a path in pyconsul/ with --tests")
    return score(target, tests, arguments)


if __name__ == "__main__":
    sys.exit(main())
