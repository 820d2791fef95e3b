"""The whole product in one thread, from one seed: three server agents and two client agents, used through HTTP.

Real: the agents from their configuration on, with HTTP, RPC, Raft, gossip and storage. Stand-ins: the event loop and
threads (runtime.py), sockets (servers/sockets.py), the disk (MemoryFiles). The faults are in agents/nemesis.py.

Run one seed and see its story, with the agents' log:
    python -m tests.sim.agent_cluster SEED [--faults KIND:ROLE,KIND:ROLE] [--bound SECONDS] [--acls]
"""

import argparse
from collections.abc import Sequence

from tests.sim.agents.cluster import AgentSimulation
from tests.sim.agents.liveness import BOUND_SECONDS
from tests.sim.agents.nemesis import FAULTS
from tests.sim.agents.replay import run_replayably, run_with_story


def run_seed(seed: int, faults: Sequence[str] | None = None, has_acls: bool = False) -> AgentSimulation:
    """Raises Violation with the command that replays it."""
    cluster = AgentSimulation(seed, faults)
    cluster.has_acls, flags = has_acls, f"--faults {','.join(cluster.setting.faults)}{' --acls' * has_acls}"
    run_replayably(cluster, f"tests.sim.agent_cluster {seed} {flags}")
    return cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int)
    parser.add_argument("--faults", help=f"one after the other, else as the seed says: {', '.join(FAULTS)}")
    parser.add_argument("--bound", type=float, default=BOUND_SECONDS, help="the longest wait at a client agent")
    parser.add_argument("--acls", action="store_true", help="enable ACLs")
    chosen = parser.parse_args()
    faults = chosen.faults.split(",") if chosen.faults else None
    if unknown := set(faults or ()) - set(FAULTS):
        parser.error(f"unknown faults: {', '.join(sorted(unknown))}")
    cluster = AgentSimulation(chosen.seed, faults, chosen.bound, story=True)
    cluster.has_acls = chosen.acls
    try:
        run_with_story(cluster)
    finally:
        for (fault, what), seconds in cluster.liveness.longest.items():
            print(f"{fault}: no {what} for {seconds:.1f} s")


if __name__ == "__main__":
    main()
