"""Everyday actions on three simulated Docker hosts, one at a time, against a model of Docker's own overlay driver."""

from collections import Counter
from collections.abc import Callable, Coroutine
from copy import deepcopy

from pyconsul.docker_network.overlay.controller import Controller
from tests.sim.overlay_cluster import Runtime
from tests.sim.overlay_machine import LocalContainer, Machine
from tests.sim.overlay_run import ACTIONS, ROUNDS_MAX, Run
from tests.sim.runtime import Violation

SUBNETS = {"front": ("10.77.0.0/24", ""), "back": ("10.77.1.0/24", "fd00:5::/64")}
"""The first of the pool, which a network without a subnet gets if they are free."""
CONTAINERS_MAX = 6
ON_CONTAINERS = ("run", "run", "stop", "stop", "start", "start", "restart", "crash", "remove", "connect", "duplicate")
ON_NETWORKS = ("prune", "prune", "create")
OUTAGES = ("agent", "plugin", "live-restore", "engine", "engine crash", "reboot", "power cut")
OTHERS = ("reboot all", "stop all and prune", "clone", "wait")


class Maintenance(Run):
    """The model: the containers that should be ``running``, and the networks that a host may lack as ``pruned`` there.

    ``down``: the host with an outage. ``changed``: the containers whose names it and the others may disagree about.
    """

    delay_max = 1

    def __init__(self, seed: int) -> None:
        self.runtime = Runtime(seed)
        self.random = self.runtime.random
        self.hosts: list[Machine] = []
        for number in (1, 2, 3):
            self.hosts.append(Machine(self.runtime, f"docker{number}", f"192.0.2.{number}", self.hosts, self.delay_max))
        self.clones: list[Machine] = []
        self.running: set[LocalContainer] = set()
        self.changed: set[LocalContainer] = set()
        self.pruned: set[tuple[Machine, str]] = set()
        self.down: Machine | None = None
        self.before_outage: Controller | None = None
        """The controller that the host ``down`` had when its outage began."""
        self.log: list[str] = []
        self._checked = (0, 0)

    @classmethod
    def run_seeds(cls, first: int, count: int) -> Counter[str]:
        """Returns how often each path was reached. Raises Violation."""
        seen: Counter[str] = Counter()
        for seed in range(first, first + count):
            run = cls(seed)
            try:
                run.live(ACTIONS)
            except Exception as error:
                raise Violation(f"{error!r} with seed {seed} of {cls.__name__}, after {run.log}") from error
            seen += run.runtime.seen
        return seen

    def live(self, actions: int) -> None:
        for host in self.hosts:
            host.first_instruction = self.check_first_instruction
        while len(self.log) < actions:
            host = self.random.choice(self.hosts)
            self.act_on(host, self.random.choice((*ON_CONTAINERS * 2, *ON_NETWORKS, *OUTAGES, *OTHERS)))

    def act_on(self, host: Machine, kind: str) -> None:
        self.log.append(f"{host.name}: {kind}")
        if kind in ON_CONTAINERS:
            self.change_container(host, kind)
        elif kind in OUTAGES:
            self.outage(host, kind)
        elif kind == "prune":
            self.pruned |= {(host, name) for name in SUBNETS}
            self.do(host.prune())
        elif kind == "create":  # it must not displace a network that is kept for stopped containers
            self.do(host.create("other", ""))
            self.do(host.remove(host.named("other")))
        elif kind == "reboot all":
            self.reboot_all()
        elif kind == "stop all and prune":
            self.running.clear()
            self.do(*(each.stop_container(one) for each in self.hosts for one in each.running()))
            for next_kind in ("prune", "create", "start", "start"):
                self.act_on(self.random.choice(self.hosts), next_kind)
        elif kind == "clone":
            self.boot_clone(host)
        elif kind == "wait":
            for _ in range(2):
                host.allocations.age()
        self.check_model()

    def new_container(self, host: Machine, fixed: Callable[[str, int], str]) -> LocalContainer:
        number = sum(len(one.containers) for one in self.hosts)
        networks = self.random.sample(sorted(SUBNETS), self.random.choice((1, 1, 2)))
        names = [f"c{number}", f"alias{number}"][: self.random.choice((1, 2))]
        container = LocalContainer(names, dict.fromkeys(networks, 0), restarts=self.random.random() < 0.7)
        if self.random.random() < 0.4:
            container.fixed[networks[0]] = fixed(SUBNETS[networks[0]][0].removesuffix("0/24"), number)
        host.containers.append(container)
        return container

    def change_container(self, host: Machine, kind: str) -> None:
        """Without its store or its plugin, a host can only stop containers."""
        is_full = sum(bool(one.networks) for each in self.hosts for one in each.containers) >= CONTAINERS_MAX
        fitting = [one for one in host.containers if one.networks and (one in self.running) == (kind != "start")]
        if kind == "connect":
            fitting = [one for one in host.containers if len(one.networks) == 1]
        if kind == "duplicate":
            return self.try_duplicate(host)
        if (kind == "run" or not fitting) and not is_full and host is not self.down:
            kind, fitting = "run", [self.new_container(host, lambda prefix, number: f"{prefix}{200 + number}")]
        elif kind == "run" or not fitting:
            return None
        container = self.random.choice(fitting)
        self.log[-1] += f" ({kind} {container.names[0]})"
        self.changed.add(container)
        before = host.addresses(container)
        if kind in ("stop", "remove"):
            self.running.discard(container)
            self.do(host.stop_container(container))
            container.networks = container.networks if kind == "stop" else {}
        elif kind == "crash" and container in self.running:
            # During an outage, only a plugin that has seen the container run can give it its address again.
            if host is self.down and not (host.has_plugin and host.controller is self.before_outage):
                self.running.discard(container)
            self.do(host.crash_container(container))
            assert container not in self.running or host.addresses(container) == before
        elif host is self.down:
            self.running.discard(container)
            self.do(host.restart_container(container))
        elif kind == "connect":
            (name,) = SUBNETS.keys() - container.networks.keys()
            self.create_missing(host, [name])
            self.do(host.connect(container, name))
            assert name in container.networks
        else:
            self.create_missing(host, list(container.networks))
            self.running.add(container)
            self.do(host.restart_container(container))
            if kind == "restart":
                assert host.addresses(container) == before, "a lone restart has changed the address"
                self.runtime.seen["address kept"] += 1
        return None

    def try_duplicate(self, host: Machine) -> None:
        """``docker run --ip`` with the address of a running container."""
        taken = [pair for each in self.hosts for one in each.running() for pair in each.addresses(one).items()]
        if taken := [(address, network.shared.name) for address, network in taken if ":" not in address]:
            address, name = self.random.choice(taken)
            container = LocalContainer(["duplicate"], {name: 0}, {name: address})
            self.do(host.start_container(container))
            assert container.state == "stopped"
            self.runtime.seen["duplicate"] += 1

    def create_missing(self, host: Machine, names: list[str]) -> None:
        """As ``docker compose up`` does."""
        for name in names:
            if not host.named(name):
                self.pruned.add((host, name))
                self.do(host.create(name, *SUBNETS[name]))

    def outage(self, host: Machine, kind: str) -> None:
        """Users go on meanwhile."""
        self.down, ended = host, [] if kind in ("agent", "plugin", "live-restore") else host.running()
        self.running -= set(ended)
        self.before_outage = host.controller
        self.changed |= set(ended) if kind == "engine crash" else set()  # their records stay, and the plugin answers
        if kind in ("engine", "reboot"):
            self.do(host.stop_engine())
        if kind in ("live-restore", "engine crash"):
            host.kill_engine(kind == "live-restore")
        elif kind != "engine":
            {"agent": host.stop_agent, "plugin": host.stop_plugin}.get(kind, host.cut_power)()
        self.do()
        if kind == "agent" and host.running():
            self.act_on(host, "crash")
        for _ in range(self.random.randrange(5)):
            other = self.random.choice([one for one in self.hosts if one.engine_answers])
            if other is host and host.has_plugin and self.random.random() < 0.5:
                host.kill_plugin()
            self.act_on(other, self.random.choice(ON_CONTAINERS + ON_NETWORKS * 2 * (other is not host)))
        self.log.append(f"{host.name}: back")
        self.bring_back([host], ended)

    def reboot_all(self) -> None:
        ended = [one for host in self.hosts for one in host.running()]
        self.running.clear()
        for host in self.random.sample(self.hosts, len(self.hosts)):
            self.runtime.seen["no quorum"] += bool(host.running()) and not host.reaches_store()
            self.do(host.stop_engine())
            host.cut_power()
        self.bring_back(self.hosts, ended)

    def bring_back(self, hosts: list[Machine], ended: list[LocalContainer]) -> None:
        """The engines wait for the store. As with Docker, a container whose network was replaced does not start."""
        for host in hosts:
            host.has_agent = True
            if not host.has_plugin:
                host.start_plugin()
            stored = {one.name: one.vni for one in self.runtime.view().all.networks}
            for one in set(ended) & set(host.containers):
                vnis = {name: host.named(name).shared.vni for name in one.networks}
                if one.restarts and all(stored.get(name, vni) == vni for name, vni in vnis.items()):
                    self.running.add(one)
        self.changed |= set(ended)
        for host in hosts:
            host.exchange()
        self.do(*(host.start_engine() for host in hosts if not host.engine_answers))
        self.down = None

    def clone(self, host: Machine) -> Machine:
        """Of its disk, with another address. It never gets the record of the host."""
        clone = Machine(self.runtime, host.name, "192.0.2.9", self.hosts, self.delay_max)
        clone.networks, clone.containers = deepcopy((host.networks, host.containers))
        clone.kill_engine()
        self.clones.append(clone)
        return clone

    def boot_clone(self, host: Machine) -> None:
        clone = self.clone(host)
        for work in (clone.start_engine, clone.reconcile, clone.prune):
            self.do(work())

    def do(self, *works: Coroutine[None, None, object]) -> None:
        """Then all hosts reconcile until nothing changes."""
        for work in works:
            self.runtime.start(work)
        self.runtime.run(self.check_safety)
        for _ in range(ROUNDS_MAX):
            before = self.runtime.index, [list(host.networks) for host in self.hosts]
            for host in self.hosts:
                self.runtime.start(host.reconcile())
            self.runtime.run(self.check_safety)
            for host in self.hosts * 2:
                host.exchange()
            if before == (self.runtime.index, [list(host.networks) for host in self.hosts]):
                return
        raise AssertionError(f"no peace after {ROUNDS_MAX} rounds")

    def check_safety(self) -> None:
        """After each step. A network's name and VNI are unique in the store, so the right containers share a VNI."""
        if (now := (self.runtime.index, self.runtime.seen["interface"])) != self._checked:
            self._checked = now
            assert not self.runtime.seen["cannot be shared"]
            self.check_addresses()
            names = [one.name for one in self.runtime.view().all.networks if one.name]
            assert len(names) == len(set(names))
            assert not any(clone.store.commits or clone.running() for clone in self.clones), "a clone has taken part"

    def check_model(self) -> None:
        assert {one for host in self.hosts for one in host.running()} == self.running, "other containers run"
        assert not self.conflicts()
        used = {name for one in self.running for name in one.networks}
        if self.down is None:
            self.changed.clear()
            self.pruned = {(host, name) for host, name in self.pruned if name not in used}
        for host in self.hosts:
            needed = {name for one in host.containers for name in one.networks if (host, name) not in self.pruned}
            assert host is self.down or all(map(host.named, used | needed)), f"{host.name} lacks a network"
            for client in host.running() if host.has_plugin else ():
                self.check_names(host, client)

    def check_first_instruction(self, host: Machine, client: LocalContainer) -> None:
        host.exchange()
        self.check_names(host, client, is_starting=True)
        self.runtime.seen["first instruction in two networks"] += len(client.networks) > 1

    def check_names(self, host: Machine, client: LocalContainer, is_starting: bool = False) -> None:
        """A container resolves just the running ones that it shares a network with, through any of its interfaces, and
        gets their addresses in the first such network.
        """
        address, network = self.random.choice([one for one in host.addresses(client).items() if ":" not in one[0]])
        asker = (network.shared.vni, address)
        for other in self.hosts:
            may_differ = is_starting or self.down in (host, other)
            for target in other.containers:
                if may_differ and (target in self.changed or (host is self.down and client in self.changed)):
                    continue
                found = {address: one.shared.name for address, one in other.addresses(target).items()}
                expected = {address: name for address, name in found.items() if name in client.networks}
                first = {address for address, name in expected.items() if name == min(expected.values())}
                for name in target.names:
                    assert set(host.directory.find_addresses(*asker, name) or ()) == first, (client, target)
                for address, name in found.items():
                    reverse = f"{target.names[0]}.{name}" if address in expected else None
                    assert host.directory.find_name(*asker, address) == reverse, (client, target)
                self.runtime.seen["resolved by pings"] += bool(expected) and other is not host and not other.has_agent
