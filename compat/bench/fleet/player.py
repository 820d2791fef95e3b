"""Builds and starts the process that plays the agents.

A player reads a ``Plan`` as one line of JSON. Every further line names a phase, which it plays and answers with a
``Tally``.
"""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import msgspec

from compat import downloads
from compat.bench.fleet.plan import OWN_PROTOCOLS, Plan, Tally
from compat.bench.peers import processor_seconds_of
from tests.support.paths import ROOT

OWN_AGENTS = (sys.executable, "-m", "compat.bench.fleet.own_agents")


@contextmanager
def playing(plan: Plan, quick_build: bool = False) -> Iterator[Callable[[str], Tally]]:
    """A function that plays a phase."""
    command = OWN_AGENTS if plan.protocol in OWN_PROTOCOLS else [str(downloads.fleet_player(quick_build))]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT, stdin=pipe, stdout=pipe, text=True) as process:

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
