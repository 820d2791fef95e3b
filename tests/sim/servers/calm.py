"""Simulated servers without random faults, for scripted scenarios."""

from tests.sim.runtime import IO
from tests.sim.servers.cluster import ServerSimulation
from tests.sim.servers.convergence import check_agreement
from tests.sim.servers.fault_model import FAULTS, MEMBERS
from tests.sim.servers.node import Node

SEED = 2


class Calm(ServerSimulation):
    """Without faults, and for as long as a test wants; at the periods of a LAN."""

    def __init__(self, seed: int = SEED) -> None:
        super().__init__(seed, 1000.0, frozenset(FAULTS), gossip=MEMBERS)
        assert self.setting.timings.probe_interval == 1.0

    def statuses(self, name: str) -> set[int]:
        """What the others say of this member."""
        agents = [each.agent for each in self.nodes.values() if each.name != name and each.agent is not None]
        return {member.status for agent in agents for member in agent.lan.members() if member.name == name}

    def seen_by(self, name: str) -> dict[str, int]:
        """The members that this one knows, and what it says of each."""
        agent = self.nodes[name].agent
        return {} if agent is None else {member.name: member.status for member in agent.lan.members()}

    def wait(self, seconds: float) -> None:
        self.runtime.run(self.runtime.now + seconds)

    def begin(self) -> None:
        for each in self.nodes.values():
            self.runtime.push(0.0, IO, each.start)
        self.wait(10.0)
        check_agreement(self)


def follower(cluster: ServerSimulation) -> Node:
    return next(each for each in cluster.nodes.values() if each is not cluster.leader())
