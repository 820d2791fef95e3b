"""Which log each disk belongs to, whatever terms and indexes say, and what must hold for each log.

- No server takes entries or a snapshot of one log on top of committed entries of another. Only a recovery by
  ``peers.json`` continues the log that it was made from.
- Servers that expect others found no cluster while they see an alive server that has one.
- An index of a log has the same entry and gives the same state at every server, also after a restart.
- An acknowledged write stays in its log, until a restore or a recovery. An acknowledged restore stays, too.
- A restarted server serves no state from before what it had applied, unless it needs the leader's snapshot.

A log whose voters have lost half of their disks is *forfeit*: only the first two rules still hold for it.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from unittest import mock

from pyconsul.raft.core import Raft
from pyconsul.raft.messages import AnyMessage, AppendRequest, Entry, SnapshotChunk
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus import Consensus
from pyconsul.server.lifecycle.bootstrapper import PEERS_SECONDS, Bootstrapper
from pyconsul.server.lifecycle.lineage import TERM_GAP
from pyconsul.server.replication import recovery
from pyconsul.server.replication.apply import EntryApplier
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import Store
from tests.sim.runtime import Violation, current_process

if TYPE_CHECKING:
    from tests.sim.agents.operations.cluster import OperatorSimulation
    from tests.sim.agents.operations.hosts import Host

FIRST_OWN_INDEX = 2
"""Servers write the entry before it by themselves, and may see different members at that moment."""


@dataclass(eq=False)
class Log:
    """``parent``: the one from which it was recovered. ``voters``: the node IDs, at its newest leader.

    ``promised``: the keys that were acknowledged, and not replaced by a restore since, with the index of each.
    """

    name: str
    began: float
    parent: Log | None = None
    is_forfeit: bool = False
    voters: tuple[str, ...] = ()
    applied: dict[int, tuple[object, object]] = field(default_factory=dict)
    promised: dict[str, int] = field(default_factory=dict)
    restored_at: int = 0

    def continues(self, other: Log) -> bool:
        return self is other or (self.parent is not None and self.parent.continues(other))


class OperatorChecker:
    """``logs``: in the order in which they began. ``replacements``: how many restores and recoveries there were."""

    def __init__(self, cluster: OperatorSimulation) -> None:
        self.logs: list[Log] = []
        self.replacements = 0
        self._cluster = cluster
        self._led: dict[tuple[str, int], Log] = {}
        self._written: dict[str, tuple[Log, int]] = {}
        self._recoveries: dict[tuple[object, ...], Log] = {}
        self._needs_snapshot: set[Raft] = set()

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        def after(owner: Any, name: str, observe: Callable[..., None]) -> Any:
            """``observe`` gets the host, the result and the arguments."""
            method = getattr(owner, name)

            def observed(*arguments: Any) -> Any:
                result = method(*arguments)
                observe(current_process().owner, result, *arguments)
                return result

            return mock.patch.object(owner, name, observed)

        step = Raft.step

        def watched_step(core: Raft, message: AnyMessage) -> None:
            before = core.log.end, core.commit_index, core.incoming
            step(core, message)
            if type(message) in (AppendRequest, SnapshotChunk):
                self._heard_leader(core, message, before)

        with (
            mock.patch.object(Raft, "step", watched_step),
            after(Bootstrapper, "_bootstrap", self._founded),
            after(Raft, "become_leader", self._elected),
            after(EntryApplier, "apply", self._entry_applied),
            after(Consensus, "read_now", self._read),
            after(recovery, "_rewrite_log", self._recovered),
        ):
            yield

    # What the servers do

    def applied(self, store: Store, command: Any, data: bytes, replaced: bool) -> None:
        log, index = current_process().owner.log, store.applied_index
        if log is None or index in log.applied:
            return
        if replaced:
            self.replacements += 1
            log.restored_at = index
            log.promised = {entry.decode(): index for entry in self._cluster.users_keys(store)}
        elif (key := getattr(command, "key", None)) is not None:
            self._written[key.decode()] = log, index

    def _new_log(self, host: Host, parent: Log | None = None) -> Log:
        now = self._cluster.runtime.now
        self.logs.append(Log(f"the log that {host.name} began at {now:.1f}", now, parent))
        self._cluster.log("--", self.logs[-1].name)
        return self.logs[-1]

    def _founded(self, host: Host, _: None, bootstrapper: Bootstrapper, configuration: Any) -> None:
        seen = {(each.id, each.address) for each in configuration.servers}
        for each in self._cluster.hosts:
            is_established = each.log is not None and self._cluster.runtime.now - each.log.began > PEERS_SECONDS
            if is_established and each.applied and (each.node_id, each.address) in seen:
                self._fail(f"{host.name} founds a second cluster, although it sees {each.name} of the first")

    def _elected(self, host: Host, _: None, core: Raft) -> None:
        host.log = self._led[core.id, core.term] = host.log or self._new_log(host)

    def _heard_leader(self, core: Raft, message: Any, before: tuple[Any, int, Any]) -> None:
        host, log = current_process().owner, self._led[message.sender, message.term]
        if core.incoming is not None:
            self._needs_snapshot.add(core)
        if host.log is log or before == (core.log.end, core.commit_index, core.incoming):
            return
        if host.log is not None and before[1] >= FIRST_OWN_INDEX and not log.continues(host.log):
            self._fail(f"two logs are taken for one: {host.name} has {host.log.name}, and takes from {log.name}")
        host.log, host.applied = log, 0

    def _recovered(self, host: Host, _: None, storage: Any, configuration: Any, *more: Any) -> None:
        """Servers with the same ``peers.json`` begin the same log. A crash may repeat it."""
        which = configuration, self._cluster.operator.recoveries
        if which not in self._recoveries:
            self._recoveries[which] = self._new_log(host, host.log)
            self.replacements += 1
        host.log, host.applied = self._recoveries[which], 0

    def _entry_applied(
        self, host: Host, _: Any, applier: EntryApplier, machine: StateMachine, entry: Entry, *more: Any
    ) -> None:
        log, store, core = host.log, machine.store, host.core
        is_recovering = asyncio._get_running_loop() is None  # a recovery also applies what was never committed
        if log is None or log.is_forfeit or is_recovering or entry.index < FIRST_OWN_INDEX:
            return
        if log.parent is not None and entry.term < TERM_GAP:
            return  # the servers of a recovery may have had different entries before it
        host.applied = max(host.applied, entry.index)
        found = (entry.term, entry.kind, bytes(entry.data)), (len(store.kv), store.kv.size, store.timeline.id)
        known = log.applied.setdefault(entry.index, found)
        if known[0] != found[0]:
            self._fail(f"two logs are taken for one: {host.name} has another entry {entry.index} than {log.name}")
        elif known[1] != found[1] and log.parent is None:
            what = "a restore is undone" if log.restored_at else "the states differ"
            self._fail(f"{what}: at entry {entry.index}, {host.name} has {found[1]} instead of {known[1]}")
        if core is not None and core.leader_id == core.id:
            log.voters = core.voters

    def _read(self, host: Host, meta: object, consensus: Consensus, mode: ReadMode) -> None:
        applied, is_excused = consensus.store.applied_index, consensus.raft.core in self._needs_snapshot
        if meta is not None and applied < host.applied and not is_excused and not self.is_forfeit(host):
            self._fail(f"{host.name} answers from entry {applied}, and had applied {host.applied} before its restart")

    def _fail(self, text: str) -> None:
        self._cluster.runtime.failures.append(Violation(text))

    # What the operator does

    def count_disks(self) -> None:
        """Call it when a disk is lost."""
        for log in self.logs:
            kept = [each for each in self._cluster.hosts if each.log is log and each.applied >= FIRST_OWN_INDEX]
            if not log.is_forfeit and 2 * sum(each.node_id in log.voters for each in kept) <= len(log.voters):
                self._cluster.log("--", f"{log.name} is forfeit")
                log.is_forfeit = True

    def is_forfeit(self, host: Host) -> bool:
        return host.log is not None and host.log.is_forfeit

    # What users are told

    def acknowledged(self, key: str) -> None:
        if key not in self._written:
            raise Violation(f"an acknowledged write is not applied: {key}")
        log, index = self._written[key]
        if index > log.restored_at:
            log.promised[key] = index

    def check_keys(self, host: Host, promised: dict[str, int], found: set[str]) -> None:
        """``found``: by a default read. ``promised``: by the host's log, before that read."""
        if (lost := promised.keys() - found) and not self.is_forfeit(host):
            raise Violation(f"{len(lost)} acknowledged writes are lost at {host.name}, such as {min(lost)}")
