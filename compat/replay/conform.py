"""Replays recorded HTTP conversations against a Consul-compatible server and compares the answers.

    python -m compat.replay.conform replay --node URL [--node URL ...] [-k TEXT] [-j N] [-v] FILE_OR_DIR ...
    python -m compat.replay.conform record --node URL ... SCRIPT_OR_DIR --out DIR   (fills in "expect" from a reference)

A file holds a list of scenarios. Each scenario starts on a fresh key prefix ${ns}, so that scenarios
neither see each other nor need an empty server. See recordings/FORMAT.md for the format.
Exit status: 0 when every scenario held, 1 when one did not, 2 for wrong usage. Standard library only.
"""

import argparse
import concurrent.futures
import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from compat.replay.conform_match import Mismatch, Scenario
from compat.replay.conform_run import Run


@dataclass
class Outcome:
    held: int = 0
    failed: list[str] = field(default_factory=list)
    skipped: int = 0

    def __str__(self) -> str:
        skipped = f", {self.skipped} skipped (they need more nodes or a special set-up)" if self.skipped else ""
        return f"{self.held} passed, {len(self.failed)} failed{skipped}"


def load(paths: Sequence[str]) -> Iterator[tuple[Path, list[Scenario]]]:
    for given in paths:
        path = Path(given)
        for file in sorted(path.rglob("*.json")) if path.is_dir() else [path]:
            found = json.loads(file.read_text())
            if isinstance(found, list) and all(isinstance(each, dict) and "steps" in each for each in found):
                yield file, found  # other JSON files, such as an agent's configuration, may lie beside them


def play(scenario: Scenario, nodes: Sequence[str], recording: bool) -> str:
    """What differs; "" when it holds."""
    try:
        with closing(Run(scenario, nodes, recording)) as run:
            run.play()
        if recording and not scenario.get("once"):
            with closing(Run(scenario, nodes)) as again:  # what the reference itself does not repeat is no expectation
                again.play()
    except Mismatch as difference:
        return str(difference)
    except Exception as broken:  # an answer that no step foresaw must not end the whole replay
        return f"it broke the replay: {broken!r}"
    return ""


def play_file(
    scenarios: Sequence[Scenario], args: argparse.Namespace, pool: concurrent.futures.Executor, outcome: Outcome
) -> list[tuple[Scenario, str]]:
    """Those that were chosen and that this set-up can show, each with what differs."""
    chosen = [each for each in scenarios if args.k in each["name"]]
    able = [
        each
        for each in chosen
        if each.get("cluster", 1) <= len(args.node) and set(each.get("needs", [])) <= set(args.have)
    ]
    outcome.skipped += len(chosen) - len(able)
    recording = args.verb == "record"
    parallel = [each for each in able if not each.get("serial")]
    found = pool.map(lambda each: play(each, args.node, recording), parallel)
    results = list(zip(parallel, found, strict=True))
    return results + [(each, play(each, args.node, recording)) for each in able if each.get("serial")]


def parse(argv: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("verb", choices=["replay", "record"])
    parser.add_argument("paths", nargs="+")
    parser.add_argument("--node", action="append", required=True, help="base URL; repeat for more nodes")
    parser.add_argument("--out", help="record: folder for the filled-in files")
    parser.add_argument(
        "--with",
        action="append",
        default=[],
        dest="have",
        metavar="TAG",
        help='also play the scenarios that need this special set-up (their "needs")',
    )
    parser.add_argument("-k", default="", help="only scenarios whose name contains this")
    parser.add_argument("-j", type=int, default=4, help="scenarios at a time")
    parser.add_argument("-v", action="store_true", help="name the scenarios that held too")
    return parser.parse_args(argv)


def main(argv: Sequence[str]) -> int:
    args = parse(argv)
    recording = args.verb == "record"
    outcome = Outcome()
    with concurrent.futures.ThreadPoolExecutor(1 if recording else args.j) as pool:
        for file, scenarios in list(load(args.paths)):
            results = play_file(scenarios, args, pool, outcome)
            for scenario, why in results:
                if why:
                    outcome.failed.append(scenario["name"])
                    print(f"differs {file.stem}: {scenario['name']}: {why}")
                    continue
                outcome.held += 1
                if args.v:
                    print(f"held    {file.stem}: {scenario['name']}")
            if recording and args.out:
                target = Path(args.out) / file.name
                target.parent.mkdir(parents=True, exist_ok=True)
                kept = [scenario for scenario, why in results if not why]
                target.write_text(json.dumps(kept, indent=1) + "\n")
    print(outcome)
    return 1 if outcome.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
