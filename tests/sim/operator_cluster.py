"""Whole agents as in agent_cluster.py, whose operator founds a cluster, changes it, and makes mistakes.

The steps are in agents/operations/steps.py, the mistakes in operator.py, and the checks in invariants.py.

Run one seed and see its story, with the agents' log:
    python -m tests.sim.operator_cluster SEED [--plan FOUNDING[:MISTAKE] STEP[:MISTAKE] ...]
"""

import argparse
from collections.abc import Sequence

from tests.sim.agents.operations.cluster import OperatorSimulation
from tests.sim.agents.operations.operator import MISTAKES
from tests.sim.agents.operations.steps import FOUNDINGS, GROWINGS, STEPS
from tests.sim.agents.replay import run_replayably, run_with_story


def run_seed(seed: int, plan: Sequence[str] | None = None) -> OperatorSimulation:
    """Raises Violation with the command that replays it."""
    cluster = OperatorSimulation(seed, plan)
    run_replayably(cluster, f"tests.sim.operator_cluster {seed} --plan {' '.join(cluster.setting.plan)}")
    return cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int)
    endings = ["", *(f":{each}" for each in MISTAKES)]
    known = [name + ending for name in (*FOUNDINGS, *STEPS, *GROWINGS) for ending in endings]
    parser.add_argument("--plan", nargs="+", choices=known, metavar="STEP", help="else as the seed says")
    chosen = parser.parse_args()
    cluster = OperatorSimulation(chosen.seed, chosen.plan, story=True)
    run_with_story(cluster)


if __name__ == "__main__":
    main()
