"""Builds and starts the process that plays the agents.

A player reads a ``Plan`` as one line of JSON. Every further line names a phase, which it plays and answers with a
``Tally``.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from compat.bench.fleet.plan import OWN_PROTOCOLS, Plan, Tally
from compat.bench.peers import processor_seconds_of
from compat.fetching import cache_folder, fetch, go
from compat.real_consul import consul_release

HERE = Path(__file__).parent
OWN_AGENTS = (sys.executable, "-m", "compat.bench.fleet.own_agents")
BUILD = """
go=$1 folder=$2 pins=$3; shift 3
cp "$folder"/*.go "$pins"/go.mod "$pins"/go.sum . && "$go" mod edit -go=1.22 && "$go" build -mod=mod "$@" -o player .
"""


def consul_agents(quick: bool = False) -> str:
    """The Go program, with the module versions of the tests' Consul. ``quick``: also with its compiled packages."""
    folder, pins = HERE / "consul_agents", consul_release.HERE
    sources = [*sorted(folder.glob("*.go")), pins / "go.mod", pins / "go.sum"]
    built = cache_folder("fleet-quick" if quick else "fleet", *sources)
    flags = consul_release.QUICK_BUILD if quick else ()
    fetch(built, ["sh", "-c", BUILD, "sh", go(), str(folder), str(pins), *flags], consul_release.BUILD_S)
    return str(built / "player")


@contextmanager
def playing(plan: Plan, quick_build: bool = False) -> Iterator[Callable[[str], Tally]]:
    """A function that plays a phase."""
    command = OWN_AGENTS if plan.protocol in OWN_PROTOCOLS else [consul_agents(quick_build)]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=HERE.parents[2], stdin=pipe, stdout=pipe, text=True) as process:

        def play(phase: str) -> Tally:
            assert process.stdout is not None
            before = processor_seconds_of(process.pid)
            print(phase, file=process.stdin, flush=True)
            if not (line := process.stdout.readline()):
                raise RuntimeError(f"the player ended with {process.wait()} in the phase {phase!r}")
            used = processor_seconds_of(process.pid) - before
            return msgspec.structs.replace(msgspec.json.decode(line, type=Tally), cpu_seconds=used)

        try:
            print(msgspec.json.encode(plan).decode(), file=process.stdin, flush=True)
            yield play
        finally:
            process.kill()
