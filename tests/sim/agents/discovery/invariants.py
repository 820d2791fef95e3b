"""Compares the catalog with the programs, and what clients are told with the catalog. docs/guarantees.md, "Discovery".

- An instance passes only if its program was healthy within a bound, and it does pass after being healthy for as long.
  The bound begins anew when its agent reaches a quorum again. A program that was never healthy never passes.
- After a reboot, that bound does not depend on the check's interval, and the agent passes no dead program.
- A host that never returns leaves discovery.
- No write takes the last passing instance of a service from a node whose agent has held one all along.
- A response shows a state that the catalog has had, at its index if it has one, and is not older than it may be.
- A server on a new disk shows no state from before that.

A write that its agent has given up may still be applied, after newer ones. The bounds of that node then begin anew.
If such a write is over a minute late, or the agent has restarted, only the next periodic full sync corrects it.

The simulated programs do not move checks between instances. tests/unit/local/test_sync_order.py lists what can go wrong
for a moment if they do.
"""

import contextlib
import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from pyconsul.model.catalog import PASSING, SERF_CHECK_ID
from pyconsul.state.store import Store
from tests.sim.agents.discovery.programs import INTERVAL_SECONDS, SERVICES, TTL_SECONDS
from tests.sim.agents.machine import AgentMachine
from tests.sim.runtime import Process, Violation

if TYPE_CHECKING:
    from tests.sim.agents.discovery.cluster import DiscoverySimulation

SYNC_SECONDS = 5.0
"""From the result of a check to the catalog, also while one server is sick."""

Ports = frozenset[int]
"""The passing instances of a service."""


class CatalogVersion(NamedTuple):
    """``at``: when the first server had it."""

    passing: Ports
    index: int
    at: float


class DiscoveryChecker:
    def __init__(self, cluster: DiscoverySimulation) -> None:
        self._cluster, self._runtime = cluster, cluster.runtime
        self._versions = {service: [CatalogVersion(Ports(), 0, 0.0)] for service in SERVICES}
        self._applied_index = 0
        self._listed: set[tuple[str, str]] = set()
        """Node and service of the instances whose own checks pass in the catalog."""
        self._held_since: defaultdict[Process, dict[str, float]] = defaultdict(dict)
        """The services of which an agent holds a passing instance."""
        self._given_up: dict[bytes, AgentMachine] = {}
        self._awaited: set[bytes] = set()
        """Encoded writes of anti-entropy."""
        self._late_write_at: dict[AgentMachine, float] = {}

    def seconds_since(self, moment: float, at: AgentMachine) -> float:
        """Counts only from when this agent has last been down or without a quorum."""
        if at in self._cluster.lost:
            return 0.0
        return self._runtime.now - max(moment, self._cluster.liveness.unusable.until(at))

    def _seconds_to_sync(self, moment: float, at: AgentMachine) -> float:
        return self.seconds_since(max(moment, self._late_write_at.get(at, 0.0)), at)

    # The catalog

    @contextlib.contextmanager
    def awaiting(self, at: AgentMachine, data: bytes) -> Iterator[None]:
        self._awaited.add(data)
        try:
            yield
        except BaseException:
            self._given_up[data] = at
            raise
        finally:
            self._awaited.discard(data)

    def applied(self, store: Store, command: object, data: bytes, replaced: bool) -> None:
        """Called by each server, which would catch an exception."""
        if store.applied_index > self._applied_index:
            self._applied_index = store.applied_index
            try:
                self.check_catalog()  # the state that ends here
                self._note_if_late(data)
                self._note(store, command)
                self.check_catalog()
            except Violation as violation:
                self._runtime.failures.append(violation)

    def _note_if_late(self, entry: bytes) -> None:
        for data, at in self._given_up.items():
            if entry.endswith(data) and data not in self._awaited:
                self._late_write_at[at] = self._runtime.now
                self._cluster.count("late writes")

    def _note(self, store: Store, command: object) -> None:
        before, self._listed = self._listed, set()
        for service, versions in self._versions.items():
            passing = set()
            for each in store.catalog.instances(service):
                checks = store.catalog.checks_of_instance(each.node, each.id)
                failing = {check.check_id for check in checks if check.status != PASSING}
                if not failing:
                    passing.add(each.port)
                if failing <= {SERF_CHECK_ID}:
                    self._listed.add((each.node, service))
            if passing != versions[-1].passing:
                versions.append(CatalogVersion(Ports(passing), store.applied_index, self._runtime.now))
                self._cluster.log("--", f"catalog at {store.applied_index}: {service} passes at {sorted(passing)}")
        for node, service in sorted(before - self._listed):
            at = self._cluster.nodes[node]
            held_since = self._held_since[at.process].get(service, math.inf)
            if self._seconds_to_sync(held_since, at) > SYNC_SECONDS:
                raise Violation(f"a sync empties {service} at {node}, whose agent holds it as passing: {command}")

    def check_catalog(self) -> None:
        for program in self._cluster.programs.values():
            passes = program.port in self._versions[program.service][-1].passing
            if program.is_healthy in (passes, None):
                continue
            if program.since == -math.inf:
                raise Violation(f"{program} passes, and was never healthy")
            bound_seconds = SYNC_SECONDS + (TTL_SECONDS if program.has_ttl else INTERVAL_SECONDS)
            if self._seconds_to_sync(program.since, program.at) > bound_seconds:
                wrong = "passes, and is unhealthy" if passes else "does not pass, and is healthy"
                raise Violation(f"{program} {wrong} since {program.since:.1f} ({self._cluster.nemesis.fault})")

    def check_gone(self, lost: AgentMachine) -> None:
        for program in self._cluster.programs.values():
            if program.at is lost and program.port in self._versions[program.service][-1].passing:
                raise Violation(f"{program} passes, and its host has not returned ({self._cluster.nemesis.fault})")

    def after_step(self, process: Process) -> None:
        """Follows what the agents hold."""
        if process.owner not in self._cluster.hosts or process.owner.agent is None:
            return
        state, since = process.owner.agent.local.state, self._held_since[process]
        failing = {check.record.service_id for check in state.checks.values() if check.record.status != PASSING}
        for program in self._cluster.hosts[process.owner].steady:
            if not program.is_alive and program.id in state.services and program.id not in failing:
                self._runtime.failures.append(Violation(f"{program} has ended with its host, and its agent passes it"))
        self._held_since[process] = {
            each.service: since.get(each.service, self._runtime.now)
            for each in state.services.values()
            if each.id not in failing and each.id not in state.withheld
        }

    # Responses

    def outdated_since(self, who: str, service: str, passing: Ports, index: int | None) -> float:
        """When the state that a response reflects was replaced; infinite if it is current."""
        versions = self._versions[service]
        if index is None:
            positions = range(len(versions))
        else:
            positions = [bisect_right(versions, index, key=lambda each: each.index) - 1]
        for position in reversed(positions):
            if versions[position].passing == passing:
                return versions[position + 1].at if position + 1 < len(versions) else math.inf
        raise Violation(f"{who} shows a state that the catalog did not have, with index {index}: {sorted(passing)}")
