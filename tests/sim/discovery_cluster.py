"""Whole agents as in agent_cluster.py, with services, checks, reloads, DNS and caches.

The faults are in agents/discovery/nemesis.py, and the checks in agents/discovery/invariants.py.

Run one seed and see its story, with the agents' log:
    python -m tests.sim.discovery_cluster SEED [--faults KIND:ROLE ...]
"""

import argparse
from collections.abc import Sequence

from tests.sim.agents.discovery.cluster import DiscoverySimulation
from tests.sim.agents.discovery.nemesis import FAULTS
from tests.sim.agents.replay import run_replayably, run_with_story


def run_seed(seed: int, faults: Sequence[str] | None = None) -> DiscoverySimulation:
    """Raises Violation with the command that replays it."""
    cluster = DiscoverySimulation(seed, faults)
    run_replayably(cluster, f"tests.sim.discovery_cluster {seed} --faults {' '.join(cluster.setting.faults)}")
    return cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int)
    parser.add_argument("--faults", nargs="*", choices=FAULTS, help="one after the other, else as the seed says")
    chosen = parser.parse_args()
    cluster = DiscoverySimulation(chosen.seed, chosen.faults, story=True)
    run_with_story(cluster)


if __name__ == "__main__":
    main()
