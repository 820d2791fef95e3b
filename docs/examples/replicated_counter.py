"""A counter that three Raft servers replicate, in one process. The leader crashes, and the other two carry on.

The interface of ``pyconsul.raft`` may still change.
"""

import random
from collections import deque

from pyconsul.raft import NORMAL, AnyMessage, Configuration, Raft, RaftConfig, RaftRole, Server

NAMES = ("a", "b", "c")


class Replica:
    """The driver of one Raft core. Its state machine is ``total``."""

    def __init__(self, name: str) -> None:
        self.total = 0
        self.raft = Raft(RaftConfig(id=name), random.Random(name))
        self.raft.bootstrap(Configuration(tuple(Server(id=each, address=each, voter=True) for each in NAMES)))

    def work(self, network: deque[AnyMessage]) -> None:
        """Does what the core asks for, in the order that ``Ready`` prescribes."""
        while ready := self.raft.ready():
            network.extend(ready.messages)
            if ready.entries:  # A durable server first syncs ready.hard_state and ready.entries to its disk.
                self.raft.persisted(ready.entries[-1].index, ready.entries[-1].term)
            network.extend(ready.messages_after_sync)
            for entry in ready.committed:
                if entry.kind == NORMAL:
                    self.total += int(bytes(entry.data))
                self.raft.applied(entry.index)


def tick(replicas: dict[str, Replica]) -> None:
    """One unit of time, in which all messages arrive. Those for a crashed server are lost."""
    network: deque[AnyMessage] = deque()
    for replica in replicas.values():
        replica.raft.tick()
        replica.work(network)
    while network:
        message = network.popleft()
        if receiver := replicas.get(message.to):
            receiver.raft.step(message)
            receiver.work(network)


def add(replicas: dict[str, Replica], amount: int) -> str:
    """Waits for a leader, has it replicate the addition, and returns its name."""
    while not (leaders := [each for each in replicas.values() if each.raft.role is RaftRole.LEADER]):
        tick(replicas)
    expected = leaders[0].total + amount
    leaders[0].raft.propose([str(amount).encode()])
    while any(each.total < expected for each in replicas.values()):
        tick(replicas)
    return leaders[0].raft.id


def main() -> None:
    replicas = {name: Replica(name) for name in NAMES}
    for amount in (3, 4):
        leader = add(replicas, amount)
        print(f"leader {leader}:", *(f"{name}={replica.total}" for name, replica in replicas.items()))
        del replicas[leader]


if __name__ == "__main__":
    main()
