"""How the simulators of whole agents run a seed: for a test, or for somebody who reads its story."""

from tests.sim.agents.cluster import AgentSimulation
from tests.sim.runtime import Violation


def run_replayably(cluster: AgentSimulation, arguments: str) -> None:
    """Raises Violation with the command that replays it. ``arguments``: those of ``python -m``."""
    try:
        cluster.run()
    except Exception as error:
        raise Violation(f"{type(error).__name__}: {error}\nreplay with: python -m {arguments}") from error


def run_with_story(cluster: AgentSimulation) -> None:
    """Prints the story and the counts, also of a run that fails."""
    try:
        cluster.run()
    finally:
        print("\n".join(cluster.story or []))
        print(", ".join(f"{what}: {count}" for what, count in sorted(cluster.counts.items())))
