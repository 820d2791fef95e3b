"""Each run is a process in new network and mount namespaces, so that runs do not meet and leave nothing behind."""

import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import msgspec

from compat.bench.sick_servers.hosts import run

ROOT = Path(__file__).parents[3]


def run_isolated(module: str, plan: msgspec.Struct) -> subprocess.CompletedProcess[bytes]:
    """Runs the module with the plan's JSON as its input. Needs root."""
    command = ["unshare", "--net", "--mount", "setpriv", "--pdeathsig=KILL", sys.executable, "-m", module]
    given, environment = msgspec.json.encode(plan), {**os.environ, "CHECKPOINT_DISABLE": "1"}
    return subprocess.run(command, input=given, capture_output=True, cwd=ROOT, env=environment, check=False)


def mount_memory(stack: ExitStack) -> Path:
    """A folder for data. It and named namespaces go with this process; the machine's disk has no part in a figure."""
    memory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    for folder in (Path("/run/netns"), memory):
        folder.mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "none", folder)
        stack.callback(run, "umount", "--lazy", folder)
    return memory
