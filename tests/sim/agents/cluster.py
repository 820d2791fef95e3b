"""A run: three servers, two client agents, their users and the nemesis in one runtime.

The agents have the default timeouts. In one seed of three, an operator keeps saving and restoring snapshots.
"""

import asyncio
import itertools
import random
from collections import Counter
from collections.abc import Coroutine, Sequence
from typing import Any

from tests.sim.agents.history import History
from tests.sim.agents.liveness import AT_SERVER_SECONDS, BOUND_SECONDS, Liveness
from tests.sim.agents.machine import SERVERS, AgentMachine, Machine
from tests.sim.agents.nemesis import FAULTS, Nemesis
from tests.sim.agents.surroundings import surroundings
from tests.sim.agents.users import HealthWatcher, Reader, Requester, Watcher, restore_backups
from tests.sim.runtime import Runtime, Violation
from tests.sim.servers.network import Network

CLIENT_AGENTS = 2
FAULTS_PER_RUN = 2
ROOT = "11111111-2222-3333-4444-555555555555"


def acl_settings(**more_tokens: str) -> str:
    """HCL that enables ACLs. Requests without a token have all rights. The arguments go into ``acl.tokens``."""
    secrets = {"initial_management": ROOT, "default": ROOT, **more_tokens}
    tokens = ", ".join(f'{name} = "{secret}"' for name, secret in secrets.items())
    return f'acl {{ enabled = true, default_policy = "deny", tokens {{ {tokens} }} }}'


class Setting:
    """What a seed decides before anything happens. Consecutive seeds begin with each fault in turn."""

    loss = duplication = 0.0
    stabilization_seconds = 1
    segment_bytes = 1 << 16

    def __init__(self, seed: int, faults: Sequence[str] | None) -> None:
        chance = random.Random(f"agents of {seed}")
        self.slow_network = chance.choice([0.0005, 0.002, 0.005])
        self.slow_disk = chance.choice([0.001, 0.01, 0.03])
        self.snapshot_threshold = chance.choice([20, 10_000])
        self.restores = seed % 3 == 1
        self.coalesces = chance.random() < 0.25
        """Whether the history of keys coalesces rapid changes. Then a stream that resumes mostly gets a reset."""
        drawn = [FAULTS[seed % len(FAULTS)], *chance.sample(FAULTS, FAULTS_PER_RUN - 1)]
        self.faults = drawn if faults is None else faults


class AgentSimulation:
    """``faults``: instead of those of the seed. ``story``: lines of text are kept, with the agents' log."""

    seconds_per_fault = 100.0
    """A nemesis that waits for longer waits in vain."""
    has_acls = False
    """With them, followers write optimistically. All requests have a management token."""

    def __init__(
        self, seed: int, faults: Sequence[str] | None = None, bound_seconds: float = BOUND_SECONDS, story: bool = False
    ) -> None:
        self.runtime = Runtime(seed)
        self.setting = Setting(seed, faults)
        self.story: list[str] | None = [] if story else None
        self.counts: Counter[str] = Counter()
        self.checker = self  # the network and the sockets count there
        self.servers = [AgentMachine(self, f"s{n}", n) for n in range(1, SERVERS + 1)]
        self.clients = [AgentMachine(self, f"c{n}", SERVERS + n) for n in range(1, CLIENT_AGENTS + 1)]
        self.users = Machine(self, "users", 100)
        self.nodes = {each.name: each for each in (*self.servers, *self.clients, self.users)}
        self.network = Network(self)
        self.history = History(self.runtime)
        self.liveness = Liveness(self, bound_seconds)
        self.nemesis = Nemesis(self)
        self.watchers: list[Watcher] = []
        self.understated_seconds = 0.0
        """The most by which a stale read has understated its age."""
        self.quiet_key_written_at = 0.0
        self._values = itertools.count()

    def count(self, what: str) -> None:
        self.counts[what] += 1

    def log(self, who: str, text: str) -> None:
        if self.story is not None:
            self.story.append(f"{self.runtime.now:9.4f} {who} {text}")

    def more_settings(self, machine: AgentMachine) -> str:
        """HCL that its agent reads at each start and reload."""
        return acl_settings() if self.has_acls else ""

    def new_value(self) -> bytes:
        return b"<value %d>" % next(self._values)

    def begin(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """A task of the users' process. Its exception ends the run."""

        def ended(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (error := task.exception()) is not None:
                self.runtime.failures.append(error)

        task = self.users.process.loop.create_task(work)
        task.add_done_callback(ended)
        return task

    def run(self) -> None:
        """Raises Violation."""
        runtime = self.runtime
        with surroundings(self):
            for each in (*self.servers, *self.clients):
                each.start()
            self.users.boot()
            play = self.begin(self._play())
            while not play.done():
                if runtime.now > self.seconds_per_fault * (1 + len(self.setting.faults)):
                    raise Violation(f"no leader for the nemesis to go on with ({self.nemesis.fault})")
                runtime.run(runtime.now + 0.1)
            play.result()

    async def _play(self) -> None:
        await self.nemesis.settle()
        for number, each in enumerate(self.servers):
            self.begin(Requester(self, each, pause_seconds=0.5).run())
            self.begin(Reader(self, self.servers[number:] + self.servers[:number]).run())
            self.watchers.append(Watcher(self, each))
        for each in self.clients:
            self.begin(Requester(self, each, pause_seconds=0.25).run())
            self.begin(Reader(self, [each]).run())
            self.watchers += [kind(self, each, stale) for kind in (Watcher, HealthWatcher) for stale in (False, True)]
        for watcher in self.watchers:
            watcher.begin_anew()
        if self.setting.restores:
            self.begin(restore_backups(self))
        self.liveness.check()
        await self.nemesis.run(self.setting.faults)
        await asyncio.sleep(self.liveness.bound_seconds + AT_SERVER_SECONDS + 0.2)  # who still waits is found out

    def kill_all(self) -> None:
        for each in (*self.servers, *self.clients):
            each.kill()
        if self.users.process is not None:
            self.users.process.kill()
