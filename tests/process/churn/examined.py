"""Runs an agent as ``small_agent``, and asks it about its objects."""

import json
import sys

from tests.kit.processes import wait_for
from tests.support.paths import ROOT


def make_small(agent, *variables):
    environment = [f"CENSUS={agent.folder / agent.name}.json", f"PYTHONPATH={ROOT}", *variables]
    agent.command = ["env", *environment, sys.executable, "-m", "tests.process.churn.small_agent", "agent"]


def report_of(agent, signal_number):
    path = agent.folder / f"{agent.name}.json"
    path.unlink(missing_ok=True)
    agent.signal(signal_number)
    return wait_for(f"{agent.name} examines its objects", lambda: json.loads(path.read_text()), 300)["report"]
