"""Servers that lose their disks, one after the other, as when an operator moves away the data of a damaged one.

What is promised then needs the disks of a majority. So nobody loses a disk, and no member is added or removed, before
the last victim has everything again. A voter that never got more than the first entry counts as one without a disk,
too. The victim comes back when no election or leader of its forgotten terms is left over, as from a machine that stood
still: nobody could tell it that this leader was replaced.
"""

import random
from typing import TYPE_CHECKING

from pyconsul.raft.core import RaftRole
from tests.sim.raft_node import Node

if TYPE_CHECKING:
    from tests.sim.raft_cluster import RaftSimulation

VOTERS_MIN = 3
PAUSE = 500.0


class DiskThief:
    def __init__(self, cluster: RaftSimulation) -> None:
        self.cluster = cluster
        self.random = random.Random(f"disks of {cluster.seed}")
        self.victim: Node | None = None

    def turn(self) -> None:
        cluster = self.cluster
        if self.victim is not None:
            core = self.victim.core
            if core is None or core.is_incomplete or not core.commit_index:
                cluster.after(20, self.turn)
                return
            cluster.log(self.victim, "has everything again")
            cluster.checker.count(cluster.checker.operations, "disk filled again")
            self.victim = None
        if cluster.now < cluster.quiet_from:
            cluster.after(self.random.uniform(0, PAUSE), self._strike)

    def _strike(self) -> None:
        cluster = self.cluster
        cores = [node.core for node in cluster.nodes.values() if node.core]
        newest = max(cores, key=lambda core: core.term, default=None)
        if newest is not None and newest.role is RaftRole.LEADER and len(newest.voters) >= VOTERS_MIN:
            victim = cluster.nodes[self.random.choice(newest.voters)]
            all_have_some = all(cluster.nodes[voter].disk.last_index > 1 for voter in newest.voters)
            settled = max(newest.noop_index, newest.configuration_index) <= newest.commit_index
            if victim.up and settled and all_have_some:
                self.victim = victim
                victim.lose_disk()
                cluster.log(victim, "loses its disk")
                cluster.checker.count(cluster.checker.faults, "lost disk")
                cluster.after(self.random.uniform(200, 600), self._give_back)
        cluster.after(20, self.turn)

    def _give_back(self) -> None:
        cluster, victim = self.cluster, self.victim
        assert victim is not None
        left = [
            node.id
            for node in cluster.nodes.values()
            if node.core
            and node.core.role in (RaftRole.LEADER, RaftRole.CANDIDATE)
            and node.core.term < victim.lost_in_term
        ]
        if left:
            cluster.after(50, self._give_back)
            return
        victim.back_at = cluster.now  # what was sent to it before went to the process that is gone
        victim.start()
