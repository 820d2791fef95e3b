"""Runs a benchmark. It prints Markdown tables, and its progress to standard error."""

import argparse
import os
import resource
import shlex
import sys
from contextlib import redirect_stdout
from importlib import import_module
from pathlib import Path

import msgspec

from compat.bench.chart import chart
from compat.bench.results import Results, machine

PROGRAM = "python -m compat.bench"
BENCHMARKS = {
    "day": ("day.run", "CPU time and memory during an ordinary day of a fleet, beside Consul or another build"),
    "deployed": ("deployed", "requests through a client agent, with TLS and ACLs, beside Consul or another build"),
    "requests": ("requests", "throughput, latency and CPU time, beside etcd, Consul or another build"),
    "survey": ("survey.run", "CPU time of a hundred operations on much data, beside Consul or another build"),
    "bulk": ("bulk", "import, export and snapshots of many keys, beside Consul or another build"),
    "fleet": ("fleet.scenarios", "thousands of client agents"),
    "stream": ("stream", "watching a prefix"),
    "pages": ("pages", "pages of keys"),
    "web-ui": ("web_ui", "a tab of the web UI"),
    "idle": ("idle", "CPU time, wake-ups and memory of idle agents, beside Consul or another build"),
    "history-rate": ("history_rate", "writes per second with and without the key history"),
    "longest-steps": ("longest_steps", "how long each request blocks the event loop of a large server"),
    "token-replication": ("token_replication", "replicating many ACL tokens to a second datacenter"),
}
"""The module and the subject of each. A module has ``run(arguments, results)``, and perhaps ``add_arguments(parser)``.
Only the chosen one is imported, because some need optional packages.
"""


def _earlier_results(path: str) -> Results:
    try:
        return Results.read(Path(path))
    except (OSError, msgspec.DecodeError) as error:
        raise argparse.ArgumentTypeError(f"{path}: {error}. Give a results.json that --out has written") from error


def parse_arguments(argv: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(PROGRAM, description=__doc__)
    choices = parser.add_subparsers(metavar="BENCHMARK", required=True)
    for name, (module_name, subject) in BENCHMARKS.items():
        own = choices.add_parser(name, help=subject, formatter_class=argparse.RawDescriptionHelpFormatter)
        if name in argv[:1]:
            module = import_module(f"compat.bench.{module_name}")
            own.description = module.__doc__
            own.set_defaults(run=module.run)
            if hasattr(module, "add_arguments"):
                module.add_arguments(own)
            own.add_argument("--out", type=Path, metavar="FOLDER", help="also write results.md and results.json there")
            own.add_argument("--add", type=_earlier_results, metavar="FILE", help="also show an earlier results.json")
            own.add_argument("--digits", type=int, default=0, help="round what is shown to so many significant digits")
    return parser.parse_args(argv)


def main(argv: list[str]) -> int:
    arguments = parse_arguments(argv)
    os.environ["CHECKPOINT_DISABLE"] = "1"
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    if arguments.out:
        arguments.out.mkdir(parents=True, exist_ok=True)
    results = Results(f"{PROGRAM} {shlex.join(argv)}", machine(), digits=arguments.digits)
    try:
        with redirect_stdout(sys.stderr):  # the test kit prints the logs of its agents
            arguments.run(arguments, results)
    finally:  # a long run that fails or is interrupted keeps what it has measured
        if results.tables:
            _report(results, arguments)
    return int(bool(results.failures))


def _report(results: Results, arguments: argparse.Namespace) -> None:
    if arguments.add:
        results.fill_from(arguments.add)
    print(results.markdown(), end="")
    if arguments.out:
        results.write(arguments.out)
        if svg := chart(results):
            (arguments.out / "chart.svg").write_text(svg, encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
