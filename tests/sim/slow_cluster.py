"""Whole agents as in agent_cluster.py, but all servers are slow alike, and no server is sick.

The conditions and the workload are those of compat/bench/sick_servers/all_slow. The checks are in agents/harm.py.

Run one seed and see its story, with the agents' log:
    python -m tests.sim.slow_cluster SEED [--event EVENT]
"""

import argparse

from tests.sim.agents.all_slow import SlowSimulation
from tests.sim.agents.harm import FAILED_TRANSFER
from tests.sim.runtime import Violation
from tests.support.slow_conditions import EVENTS


def run_seed(seed: int, event: str | None = None) -> SlowSimulation:
    """Raises Violation with the command that replays it."""
    cluster = SlowSimulation(seed, event)
    try:
        cluster.run()
    except Exception as error:
        again = f"python -m tests.sim.slow_cluster {seed} --event '{cluster.conditions.event}'"
        raise Violation(f"{type(error).__name__}: {error}\n{cluster.conditions}\nreplay with: {again}") from error
    return cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int)
    parser.add_argument("--event", choices=[*EVENTS, FAILED_TRANSFER], help="else as the seed says")
    chosen = parser.parse_args()
    cluster = SlowSimulation(chosen.seed, chosen.event, story=True)
    try:
        cluster.run()
    finally:
        print("\n".join(cluster.story or []))


if __name__ == "__main__":
    main()
