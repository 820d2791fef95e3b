"""Somebody who changes the cluster all the time, at the worst moments."""

from functools import partial
from typing import TYPE_CHECKING, Any

from pyconsul.errors import PyconsulError
from pyconsul.raft.config import AddNonVoter, AddVoter, DemoteVoter, RemoveServer
from pyconsul.server.replication.raft_loop import RaftLoop
from tests.sim.runtime import IO
from tests.sim.servers.fault_model import MEMBERS

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node


class Operator:
    def __init__(self, cluster: ServerSimulation) -> None:
        self.cluster = cluster
        self.runtime = cluster.runtime
        self.checker = cluster.checker
        self.setting = cluster.setting

    def turn(self) -> None:
        runtime = self.runtime
        if runtime.now > self.setting.quiet_from or not self.setting.with_fault("member"):
            return
        runtime.push(runtime.random.expovariate(1 / 1.5), IO, self.turn)
        leader = self.cluster.leader()
        if leader is None or leader.process is None:
            return
        target = self.cluster.nodes[runtime.random.choice(list(self.cluster.nodes))]
        changes: list[Any] = [
            AddVoter(target.name, target.address), AddNonVoter(target.name, target.address), DemoteVoter(target.name),
            RemoveServer(target.name), "transfer", "leave",
        ]  # fmt: skip
        if self.setting.gossip == MEMBERS:
            changes.append("force-leave")
        change = runtime.random.choice(changes)
        runtime.push(0.0, IO, partial(self._change_members, leader, leader.raft, target, change), leader.process)

    def _change_members(self, leader: Node, raft: RaftLoop, target: Node, change: Any) -> None:
        core = raft.core
        try:
            if change == "transfer":
                core.transfer_leadership(self.runtime.random.choice([None, target.name]))
            elif change == "transfer to it":
                core.transfer_leadership(target.name)
            elif change == "leave":
                self.cluster.gossip.leave(target)
            elif change == "force-leave":
                self.cluster.gossip.drop(leader, target, self.runtime.chance(0.3))
            else:
                raft.propose_configuration(change)
        except PyconsulError as error:
            self.cluster.log(leader, f"refuses {change}: {error}")
        else:
            self.cluster.log(leader, f"membership: {change}")
            self.checker.count("transfer" if change in ("transfer", "transfer to it") else "membership change")
        raft.wake()

    def hand_over_in_vain(self) -> None:
        """Restarts a server while it takes over leadership, as a script does that does not wait."""
        leader = self.cluster.leader()
        others = [each for each in self.cluster.nodes.values() if each.running and each is not leader]
        if leader is not None and others and self.setting.with_fault("member"):
            heir = self.runtime.random.choice(others)
            transfer = partial(self._change_members, leader, leader.raft, heir, "transfer to it")
            self.runtime.push(0.0, IO, transfer, leader.process)
            self.runtime.push(self.runtime.random.choice([0.0, 0.0, 0.001]), IO, partial(heir.die, False))
