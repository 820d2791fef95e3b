"""Clients that write keys with a TTL, and the check that none of these keys goes early or late.

The check knows only the true time and the stored values, and nothing of the key clock.
"""

import random
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from pyconsul.errors import PyconsulError
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm.commands import ExpiringTxn, KVCas, KVOp
from pyconsul.state.store import Store
from tests.sim.runtime import IO, Violation
from tests.sim.servers.defects import is_corrupted

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node

PREFIX = b"ttl/"
SLOWEST, FASTEST = 0.95, 1.05
"""The rates of the simulated monotonic clocks."""
ROUNDING_SECONDS = 0.001
DELETION_SECONDS = 2.0
"""The time allowed for a tick and a commit, on links that lose messages."""
ELECTION_SECONDS = 6.0
"""The time that a new leader or a restore may lose: that between two checkpoints, and a lease that outlives its
leader."""
SAMPLE_SECONDS = 0.1


@dataclass(frozen=True)
class Lifetime:
    """How long a saved value must stay at least, in true seconds, and may stay at most, in counted seconds."""

    value: bytes
    least: float
    most: float


class TtlUsers:
    """Each key always gets the same TTL, one of ``ttls_seconds``. ``pause_seconds`` is the mean time between writes."""

    def __init__(self, cluster: ServerSimulation, ttls_seconds: list[float], pause_seconds: float) -> None:
        self._cluster, self._runtime = cluster, cluster.runtime
        self._random = random.Random(f"TTLs of {cluster.seed}")
        self._ttls_seconds, self._pause_seconds = ttls_seconds, pause_seconds
        self._counted = 0.0
        """The time in which a leader has worked, less ``ELECTION_SECONDS`` for each leader."""
        self._leaderships: list[object] = []
        self._writes = 0
        self._earliest: dict[bytes, float] = {}
        """By value: the true time before which its key must not vanish."""
        self._latest: dict[bytes, float] = {}
        """By key: the value of ``_counted`` by which it must be gone."""
        self._ttl_of: dict[bytes, float] = {}
        self._stored: dict[bytes, bytes] = {}
        """The keys and values in the newest state that any server has had."""
        self._index = 0
        self._restores: dict[str, tuple[float, dict[bytes, Lifetime]]] = {}
        """The restores that no server has applied yet, by ID: when each began, and the lifetimes of its keys."""

    def begin(self) -> None:
        self._runtime.push(2.0, IO, self._turn)
        self._runtime.push(0.0, IO, self._sample)

    # Writing

    def _turn(self) -> None:
        if self._runtime.now > self._cluster.setting.quiet_from:
            return
        self._runtime.push(self._random.expovariate(1 / self._pause_seconds), IO, self._turn)
        if running := [each for each in self._cluster.nodes.values() if each.running]:
            each = self._random.choice(running)
            each.process.spawn(partial(self.write, each.server))

    async def write(self, server: ConsensusServer) -> None:
        """Gives a key a new TTL, or edits it by check-and-set, which must keep its time."""
        ttl_seconds = self._random.choice(self._ttls_seconds)
        # Few names make renewals race with expiries. A long TTL needs more names, or it would never run out.
        key = b"%b%g/%d" % (PREFIX, ttl_seconds, self._random.randrange(2 + int(ttl_seconds / self._pause_seconds)))
        self._ttl_of[key] = ttl_seconds
        self._writes += 1
        old = server.consensus.store.kv.get(key)
        if old is not None and not is_corrupted(server.consensus.store) and self._random.random() < 0.2:
            command = KVCas(key, old.value, self._writes, old.modify_index)
        else:
            value = b"%d" % self._writes
            self._earliest[value] = self._runtime.now + ttl_seconds / FASTEST - ROUNDING_SECONDS
            command = ExpiringTxn([KVOp("set", key, value)], [round(ttl_seconds * 1000)])
        try:
            await server.consensus.write(command)
        except PyconsulError as error:
            self._cluster.checker.count(f"TTL write failed: {type(error).__name__}")

    # Backups

    def lifetimes(self, store: Store) -> dict[bytes, Lifetime] | None:
        """Returns the time left to each key of a state that is being saved, or None unless it is the newest state."""
        if store.applied_index != self._index:
            return None
        now = self._runtime.now
        return {
            key: Lifetime(value, self._earliest[value] - now, self._latest[key] - self._counted + ELECTION_SECONDS)
            for key, value in self._stored.items()
        }

    def expect_restore(self, restore_id: str, lifetimes: dict[bytes, Lifetime]) -> None:
        self._restores[restore_id] = self._runtime.now, lifetimes

    # Checking

    def step(self, node: Node) -> None:
        """Compares a server's keys with those before, if it is the first to have come so far."""
        store = node.raft.machine.store
        if store.applied_index <= self._index or is_corrupted(store):
            return
        before, self._index = self._stored, store.applied_index
        self._stored = {entry.key: entry.value for entry in store.kv.list(PREFIX)}
        if store.timeline.id in self._restores:
            began, lifetimes = self._restores.pop(store.timeline.id)
            self._earliest |= {each.value: began + each.least for each in lifetimes.values()}
            self._latest = {key: self._counted + each.most for key, each in lifetimes.items()}
            before = {key: each.value for key, each in lifetimes.items()}
            self._cluster.checker.count("restores")
        for key, value in self._stored.items():
            if before.get(key) != value:
                self._latest[key] = self._counted + self._ttl_of[key] + DELETION_SECONDS
        for key in sorted(before.keys() - self._stored.keys()):
            if (early := self._earliest[before[key]] - self._runtime.now) > 0:
                raise Violation(f"the key {key.decode()} has vanished {early:.3f} s early")
            self._cluster.checker.count("keys expired")

    def _sample(self) -> None:
        self._runtime.push(SAMPLE_SECONDS, IO, self._sample)
        nodes, now = self._cluster.nodes.values(), self._runtime.now
        if any(now < max(each.full_until, each.slow_until) for each in nodes):
            return
        for each in self._cluster.leading():
            if each.process.stopped or not each.raft.lease_is_valid or (duties := each.server.duties._loop) is None:
                continue
            if duties not in self._leaderships:
                self._leaderships.append(duties)
                self._counted -= ELECTION_SECONDS
            self._counted += SAMPLE_SECONDS * SLOWEST
        for key in self._stored:
            if self._counted > self._latest[key]:
                raise Violation(f"the key {key.decode()} is still there after its TTL")
