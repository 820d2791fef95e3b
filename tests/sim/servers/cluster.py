"""A run: servers, clients, operator, nemesis and checker in one runtime; faults for a while, then quiet."""

from functools import partial

from pyconsul.raft.core import RaftRole
from tests.sim.runtime import IO, Crash, Process, Runtime
from tests.sim.servers.convergence import calm_down, check_agreement, finish_last_write
from tests.sim.servers.defects import Defects
from tests.sim.servers.fake_gossip import Hearsay
from tests.sim.servers.fakes import surroundings
from tests.sim.servers.fault_model import HEARSAY, SECONDS, Setting
from tests.sim.servers.gossip import Gossip
from tests.sim.servers.gossip_invariants import GossipChecker
from tests.sim.servers.invariants import Checker
from tests.sim.servers.kv_clients import Clients
from tests.sim.servers.lock_clients import Lockers
from tests.sim.servers.nemesis import Nemesis
from tests.sim.servers.network import Network
from tests.sim.servers.node import Node
from tests.sim.servers.operator import Operator
from tests.sim.servers.real_gossip import Members
from tests.sim.servers.token_clients import TokenUsers
from tests.sim.servers.ttl_clients import TtlUsers


class ServerSimulation:
    """All there is. ``without``: kinds of faults that do not happen; ``story``: lines of text are kept; ``gossip``:
    its kind, None as the seed says."""

    def __init__(
        self, seed: int, seconds: float = SECONDS, without: frozenset[str] = frozenset(), story: bool = False,
        gossip: str | None = None,
    ) -> None:  # fmt: skip
        self.seed = seed
        self.runtime = Runtime(seed)
        self.checker = Checker(self.runtime)
        self.runtime.after_step = self._after_step
        self.story: list[str] | None = [] if story else None
        self.setting = Setting(seed, self.runtime.random, seconds, without, gossip)
        names = [f"s{number}" for number in range(1, self.setting.size + 1)]
        self.nodes = {name: Node(self, name, number) for number, name in enumerate(names, 1)}
        self.network = Network(self)
        self.gossip_checker = GossipChecker(self.checker)
        self.gossip: Gossip = Hearsay(self) if self.setting.gossip == HEARSAY else Members(self)
        self.clients = Clients(self)
        self.lockers = Lockers(self, self.clients)
        self.token_users = TokenUsers(self, self.clients)
        self.ttl_users = TtlUsers(self, [0.3, 1.0, 4.0], 0.1) if self.setting.has_ttls else None
        self.operator = Operator(self)
        self.nemesis = Nemesis(self)
        self.defects = Defects(self)

    def log(self, who: Node | None, text: str) -> None:
        if self.story is not None:
            self.story.append(f"{self.runtime.now:9.4f} {who.name if who else '--'} {text}")

    def maybe_crash(self, who: Node) -> None:
        runtime, setting = self.runtime, self.setting
        if setting.crash_chance and runtime.now < setting.quiet_from and runtime.chance(setting.crash_chance / 4):
            raise Crash(setting.with_fault("power") and runtime.chance(0.5), who.process)

    def _after_step(self, process: Process) -> None:
        each: Node = process.owner
        if each.process is process and each.server is not None:
            self.checker.step(each)
            if self.ttl_users is not None:
                self.ttl_users.step(each)

    def leading(self) -> list[Node]:
        """The servers that think they lead."""
        return [each for each in self.nodes.values() if each.running and each.raft.core.role is RaftRole.LEADER]

    def leader(self) -> Node | None:
        """One of them."""
        leading = self.leading()
        return self.runtime.random.choice(leading) if leading else None

    def run(self) -> None:
        """Faults for a while, then quiet: the cluster must come to an agreement. Raises Violation."""
        with surroundings(self), self.defects.installed():
            self.begin()
            self.runtime.run(self.setting.quiet_from)
            calm_down(self)
            self.runtime.run(self.runtime.now + self.setting.quiet_seconds)
            finish_last_write(self)
            check_agreement(self)
            self.defects.check()
            self.checker.linearizable()
            self.checker.count("lease checked", self.checker.leases_checked)

    def begin(self) -> None:
        runtime = self.runtime
        for each in self.nodes.values():
            runtime.push(runtime.random.uniform(0.0, 0.1), IO, each.start)
        for number in range(4):
            runtime.push(2.0, IO, partial(self.clients.turn, number))
        runtime.push(2.5, IO, self.clients.register_external)
        for number in range(2):
            runtime.push(3.0, IO, partial(self.lockers.turn, number))
        for number in range(2 if self.setting.access_control else 0):
            runtime.push(2.5, IO, partial(self.token_users.turn, number))
        if self.ttl_users is not None:
            self.ttl_users.begin()
        runtime.push(2.0 + runtime.random.uniform(0, 2), IO, self.operator.turn)
        runtime.push(runtime.random.uniform(0.5, 3.0), IO, self.nemesis.turn)
