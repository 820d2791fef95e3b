"""While two of three servers are healthy, nobody waits for longer than a bound.

At a client agent, a read and a write that began within the bound have succeeded, every watcher and stream reader knows
all older changes, and no blocking query fails. The same holds at the servers, including one with a sick disk or the
fault ``late``. There, a stream reader tries the servers in turn, and waits as ``retry:`` says. Nothing is expected
during a recovery.
"""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from tests.sim.agents.machine import AgentMachine
from tests.sim.runtime import IO, Violation

if TYPE_CHECKING:
    from tests.sim.agents.cluster import AgentSimulation

BOUND_SECONDS = 4.0
"""At a client agent."""
AT_SERVER_SECONDS = 1.0
"""How much longer it may take at a server, which may be the sick one."""
CHECK_SECONDS = 0.1


class Excuses:
    """Until when nothing can be expected of each machine, by name."""

    def __init__(self) -> None:
        self._until: dict[str, float] = {}

    def begin(self, machine: AgentMachine) -> None:
        self._until[machine.name] = math.inf

    def end_all(self, now: float) -> None:
        self._until = {name: min(until, now) for name, until in self._until.items()}

    def until(self, machine: AgentMachine) -> float:
        return self._until.get(machine.name, 0.0)


class User(Protocol):
    at: AgentMachine


class Liveness:
    """``unusable``: agents that cannot serve requests. ``silent``: those that cannot even tell their readers to go
    elsewhere. ``longest``: the longest wait of each kind, during each fault.
    """

    def __init__(self, cluster: AgentSimulation, bound_seconds: float) -> None:
        self.unusable, self.silent = Excuses(), Excuses()
        self.bound_seconds = bound_seconds
        self.longest: dict[tuple[str, str], float] = {}
        self._cluster = cluster
        self._waits: list[tuple[str, User, Callable[[], float]]] = []

    def expect(self, what: str, user: User, waits_since: Callable[[], float]) -> None:
        self._waits.append((what, user, waits_since))

    def check(self) -> None:
        """Now, and again and again."""
        runtime, fault = self._cluster.runtime, self._cluster.nemesis.fault
        for what, user, waits_since in self._waits:
            seconds = runtime.now - waits_since()
            key = fault, f"{what} at a {'server' if user.at.is_server else 'client agent'}"
            self.longest[key] = max(self.longest.get(key, 0.0), seconds)
            if seconds > self.bound_seconds + AT_SERVER_SECONDS * user.at.is_server:
                raise Violation(f"no {what} at {user.at.name} for {seconds:.1f} s, with a healthy quorum ({fault})")
        runtime.push(CHECK_SECONDS, IO, self.check)
