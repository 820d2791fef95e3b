"""A run: the operator founds a cluster and changes it a few times, while programs use it."""

import itertools
import logging
import random
from collections import Counter
from collections.abc import Sequence
from types import SimpleNamespace
from unittest import mock

from pyconsul.server.replication import raft_loop
from pyconsul.state.store import Store
from pyconsul.system import time_slices
from tests.sim.agents.cluster import AgentSimulation, Setting
from tests.sim.agents.machine import Machine
from tests.sim.agents.operations.hosts import Host
from tests.sim.agents.operations.invariants import OperatorChecker
from tests.sim.agents.operations.operator import MISTAKES, Operator
from tests.sim.agents.operations.programs import PREFIX, read_after_each_start, write_keys
from tests.sim.agents.operations.steps import FOUNDINGS, STEPS
from tests.sim.agents.surroundings import AGENT_LOG, surroundings
from tests.sim.runtime import Runtime, current_process
from tests.sim.servers.network import Network

ROUNDS = 3
MISTAKE_CHANCE = 0.6


class OperatorSetting(Setting):
    """``plan``: a founding, and then steps, each as ``NAME`` or ``NAME:MISTAKE``. Consecutive seeds vary the first."""

    def __init__(self, seed: int, plan: Sequence[str] | None) -> None:
        super().__init__(seed, ())
        chance = random.Random(f"operator of {seed}")
        self.multiplier = chance.choice([1, 2, 3, 5, 7, 10])
        self.stabilization_seconds = chance.choice([1, 10])
        self.min_quorum = chance.choice([0, 0, 3, 3, 5])
        self.cleans_up = chance.random() < 0.75
        self.has_acls = chance.random() < 0.3
        self.snapshot_threshold = chance.choice([2, 20, 10_000])
        names = [chance.choice(FOUNDINGS), STEPS[seed % len(STEPS)], *chance.choices(STEPS, k=ROUNDS - 1)]
        drawn = [f"{each}:{chance.choice(MISTAKES)}" if chance.random() < MISTAKE_CHANCE else each for each in names]
        self.step_seconds = chance.choice([0.0002, 0.001])
        """What a step of the event loop takes, so that timers fall between the entries that are applied."""
        self.plan = drawn if plan is None else plan

    def autopilot_removes_one_of(self, voters: int) -> bool:
        return self.cleans_up and voters > max(2, self.min_quorum)


class _Messages(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if not (process := current_process()).dead:
            pairs = " ".join(f"{name}={value}" for name, value in getattr(record, "pairs", {}).items())
            process.owner.messages[f"{record.getMessage()} {pairs}"] = process.runtime.now


class OperatorSimulation(AgentSimulation):
    """``plan``: instead of that of the seed. ``hosts``: all that ever had an agent."""

    def __init__(self, seed: int, plan: Sequence[str] | None = None, story: bool = False) -> None:
        self.runtime = Runtime(seed)
        self.setting = OperatorSetting(seed, plan)
        self.story = [] if story else None
        self.counts = Counter()
        self.checker = self
        self.new_number = itertools.count(1).__next__
        self.users = Machine(self, "users", 250)
        self.nodes = {self.users.name: self.users}
        self.network = Network(self)
        self.history = OperatorChecker(self)
        self.operator = Operator(self)

    @property
    def hosts(self) -> list[Host]:
        return [each for each in self.nodes.values() if isinstance(each, Host)]

    @property
    def servers(self) -> list[Host]:
        """Those that the operator wants."""
        return [each for each in self.hosts if each.is_server and each.is_wanted]

    @property
    def clients(self) -> list[Host]:
        return [each for each in self.hosts if not each.is_server and each.is_wanted]

    @property
    def upsets(self) -> int:
        """Counts what may cost any program its lock, and its place in DNS."""
        return self.operator.outages + self.history.replacements + len(self.history.logs)

    def cut_off(self, site: Sequence[Host]) -> None:
        """Takes down the link between these hosts and all others. Users still reach both sides. No hosts: it is up."""
        self.log("--", f"cut off: {[each.name for each in site]}")
        links = {(one.name, other.name) for one in site for other in self.hosts if other not in site}
        self.network.blocked = links | {link[::-1] for link in links}

    @staticmethod
    def users_keys(store: Store) -> list[bytes]:
        return [entry.key for entry in store.kv.list(PREFIX.encode())]

    def run(self) -> None:
        """Raises Violation."""
        with (
            surroundings(self),
            self.history.watching(),
            mock.patch.object(raft_loop, "APPLY_SECONDS_MAX", -1.0),  # a step for each entry
            mock.patch.object(time_slices, "SystemClock", SimpleNamespace(monotonic=lambda: self.runtime.now)),
        ):
            AGENT_LOG.handlers.append(_Messages(logging.WARNING))
            AGENT_LOG.setLevel(min(AGENT_LOG.level, logging.WARNING))
            self.users.boot()
            self.begin(write_keys(self))
            self.begin(read_after_each_start(self))
            play = self.begin(self.operator.run(self.setting.plan))
            while not play.done():
                self.runtime.run(self.runtime.now + 0.1)
            play.result()

    def kill_all(self) -> None:
        for each in self.hosts:
            each.kill()
        self.users.process.kill()
