"""Defects inside a server: exceptions that nobody expects, and memory that changes by itself."""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any
from unittest import mock

import msgspec

from pyconsul.errors import PyconsulError
from pyconsul.formats import FORMAT_5
from pyconsul.model.kv import KVEntry
from pyconsul.raft.core import Raft
from pyconsul.server.verification.repair import Repair
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import Store
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.snapshots import SnapshotStore, SnapshotWriter
from tests.sim.runtime import IO, Process, Violation, current_process

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node

PHANTOM = b"phantom"
"""The key that a corrupted replica has, and that no client reads."""

PLACES: dict[str, tuple[type, str, float]] = {
    "apply": (StateMachine, "apply", 0.001),
    "a message": (Raft, "step", 0.0001),
    "the log": (RaftStorage, "save", 0.001),
    "taking a snapshot": (SnapshotWriter, "write", 0.01),
    "receiving a snapshot": (SnapshotStore, "receive", 0.003),
    "restoring a snapshot": (StateMachine, "restore", 0.05),
}
"""The methods that raise, and how likely each call does."""


class Injected(Exception):
    """A bug."""


class InjectedMemoryError(Injected, MemoryError):
    """An allocation that fails."""


def is_corrupted(store: Store) -> bool:
    return store.kv.get(PHANTOM) is not None


class Defects:
    """``doomed``: the processes that have met an exception, and so have to end."""

    def __init__(self, cluster: ServerSimulation) -> None:
        self.cluster = cluster
        self.doomed: set[Process] = set()
        self.has_corrupted = False
        self._chance = cluster.setting.defect_random

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        setting = self.cluster.setting
        with contextlib.ExitStack() as stack:
            stack.enter_context(mock.patch.object(Repair, "quarantine", self._judged(Repair.quarantine)))
            if setting.has_defects and setting.with_fault("exception"):
                for place, (owner, name, chance) in PLACES.items():
                    faulty = self._faulty(place, getattr(owner, name), chance)
                    stack.enter_context(mock.patch.object(owner, name, faulty))
            if setting.has_defects and setting.with_fault("corruption"):
                self.cluster.runtime.push(self._chance.uniform(0.2, 0.8) * setting.quiet_from, IO, self._corrupt)
            yield

    def _faulty(self, place: str, method: Callable[..., Any], chance: float) -> Callable[..., Any]:
        def faulty(*arguments: Any) -> Any:
            cluster = self.cluster
            if cluster.runtime.now > cluster.setting.quiet_from or self._chance.random() >= chance:
                return method(*arguments)
            if self._chance.random() < 0.5:
                method(*arguments)  # it has its effect, but its caller does not learn that
            process = current_process()
            self.doomed.add(process)
            cluster.checker.count(f"exception in {place}")
            cluster.log(process.owner, f"meets an exception in {place}")
            # In the replay of an older format, only a lack of memory is not taken for an entry that releases dropped.
            is_old = isinstance(arguments[0], StateMachine) and arguments[0].store.format < FORMAT_5
            raise InjectedMemoryError if is_old or self._chance.random() < 0.5 else Injected

        return faulty

    def _corrupt(self) -> None:
        running = [each for each in self.cluster.nodes.values() if each.running]
        if running:
            victim = self._chance.choice(self.cluster.leading() + running)
            victim.raft.machine.store.kv._rows.put(PHANTOM, KVEntry(PHANTOM, b"", 0, 1, 1))
            self.has_corrupted = True
            self.cluster.checker.count("corrupted replica")
            self.cluster.log(victim, "has corrupted memory")

    def _judged(self, quarantine: Callable[..., None]) -> Callable[..., None]:
        def judged(repair: Repair, majority: Any) -> None:
            node: Node = current_process().owner
            if not self.has_corrupted:
                self.cluster.runtime.failures.append(Violation(f"false alarm: {node.name} is quarantined"))
            self.cluster.checker.count("quarantined leader" if node.raft.is_leader else "quarantined follower")
            self.cluster.log(node, "is quarantined")
            quarantine(repair, majority)

        return judged

    def decide_disputes(self, seconds: float) -> None:
        """For so long, an operator gives all servers the right state if they are in a dispute, and verifies it.

        It edits their memory, because a restore would take back writes of the clients.
        """

        async def verify(node: Node) -> None:
            try:
                await node.server.verifier.verify()
            except PyconsulError as error:
                self.cluster.log(node, f"cannot verify: {error}")

        def decide() -> None:
            if self._disputing():
                self.cluster.checker.count("decided dispute")
                for each in self.cluster.nodes.values():
                    if each.running:
                        each.raft.machine.store.kv._rows.remove_under(PHANTOM)
                for each in self.cluster.leading():
                    each.process.spawn(partial(verify, each))

        for second in range(int(seconds) if self.has_corrupted else 0):
            self.cluster.runtime.push(second, IO, decide)

    def _disputing(self) -> list[str]:
        return [
            each.name for each in self.cluster.nodes.values() if each.running and each.server.verifier.dispute.origin
        ]

    def stop_verifying(self, after_seconds: float) -> None:
        """So that no entry is under way at the end."""

        def stop(node: Node) -> None:
            if node.server is not None:
                verifier = node.server.verifier
                verifier.settings = msgspec.structs.replace(verifier.settings, interval_seconds=0.0)

        for each in self.cluster.nodes.values():
            self.cluster.runtime.push(after_seconds, IO, partial(stop, each))

    def check(self) -> None:
        """At the end. Raises Violation."""
        nodes = self.cluster.nodes.values()
        if survivors := sorted(process.name for process in self.doomed if not process.dead):
            raise Violation(f"{survivors} run on after an unexpected exception")
        if disputing := self._disputing():
            raise Violation(f"{disputing} are in a dispute at the end")
        if len({b"".join(each.raft.machine.snapshot()) for each in nodes}) > 1:
            corrupted = [each.name for each in nodes if is_corrupted(each.raft.machine.store)]
            raise Violation(f"the replicas differ at the end; corrupted: {corrupted}")
        if out := [each.name for each in nodes if each.raft.out_of_service]:
            raise Violation(f"{out} are still out of service")
