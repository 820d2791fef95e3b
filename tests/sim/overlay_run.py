"""One run of three simulated Docker hosts: what users do, the disasters, and the invariants."""

from collections import Counter
from collections.abc import Callable
from itertools import combinations

from pyconsul.docker_network.overlay.changes import forget_host, subnet6
from pyconsul.model.kv import KVEntry
from tests.sim.overlay_cluster import NAMES, Host, Runtime
from tests.sim.runtime import Violation

ACTIONS = 40
ROUNDS_MAX = 12


class Run:
    def __init__(self, seed: int) -> None:
        self.runtime = Runtime(seed)
        self.hosts = [Host(self.runtime, f"docker{number}", f"192.0.2.{number}") for number in (1, 2, 3)]
        self.backup: dict[str, KVEntry] = {}

    def live(self, actions: int) -> None:
        for _ in range(actions):
            for _ in range(self.runtime.random.randrange(4)):
                self.act()
            self.runtime.run(self.check_addresses, self.runtime.random.randrange(80))

    def act(self) -> None:
        """One thing that users or fate do on one host."""
        runtime, host = self.runtime, self.runtime.random.choice(self.hosts)
        name = runtime.random.choice(NAMES)
        network = host.named(name)
        match runtime.random.randrange(12):
            case 0 | 1 | 2:
                subnet = runtime.random.choice(["", "", "10.5.0.0/24", "10.5.0.0/16"])
                ipv6 = runtime.random.choice(["", "fd00:5::/64", subnet6("", runtime.random.getrandbits(9))])
                runtime.start(host.create(name, subnet, ipv6))
            case 3 | 4 | 5 | 6 if network:
                runtime.start(host.run(network, f"c{runtime.random.getrandbits(32)}", runtime.random.randrange(60)))
            case 7 | 8 if network:
                runtime.start(host.remove(network))
            case 9:
                host.kill_plugin()
            case 10 if runtime.random.random() < 0.3:
                host.kill_machine()
            case _:
                runtime.start(host.reconcile())

    def check_addresses(self) -> None:
        """At any moment: a running container's address is its own, and its network is there."""
        taken: Counter[tuple[int, str]] = Counter()
        view = self.runtime.view()
        for host in self.hosts:
            for network in host.networks:
                for address in network.endpoints:
                    taken[network.shared.vni, address] += 1
                    assert view.networks[network.shared.vni].name == network.shared.name
                    assert view.endpoints[network.shared.vni].by_address[address].host == host.name
        assert not taken or max(taken.values()) == 1

    def restore_the_store(self) -> None:
        self.runtime.entries = dict(self.backup)
        for host in self.hosts:
            host.register()

    def forget_a_host(self) -> None:
        """Which comes back. Meanwhile, others remove what nobody seems to use."""
        host, *others = self.runtime.random.sample(self.hosts, 3)
        assert self.runtime.apply(forget_host(self.runtime.view(), host.name))
        self.remove_networks(others[0])
        host.kill_plugin()

    def lose_a_host(self) -> None:
        """For ever, while it makes a network."""
        host = self.hosts.pop()
        self.runtime.start(host.create("lost", ""))
        self.runtime.run(lambda: None, self.runtime.random.randrange(30))
        host.kill_machine()
        host.store.closed = True
        self.runtime.run(lambda: None)
        assert self.runtime.apply(forget_host(self.runtime.view(), host.name))

    def reboot_a_host(self) -> None:
        """Its containers, the only ones, end and start again. Meanwhile, another host removes unused networks."""
        host, other, third = self.runtime.random.sample(self.hosts, 3)
        running = {network.shared.vni: network.running() for network in host.networks}
        for each in (other, third, host):
            self.stop_containers(each)
        self.remove_networks(other)
        host.kill_machine()
        for network in host.networks:
            for name in running[network.shared.vni]:
                self.runtime.start(host.start(network, name))
        self.runtime.run(lambda: None)
        assert {network.shared.vni: network.running() for network in host.networks} == running

    def lose_files(self) -> None:
        self.runtime.random.choice(self.hosts).lose_files()

    def remove_networks(self, host: Host) -> None:
        for network in host.networks:
            self.runtime.start(host.remove(network))
        self.runtime.run(lambda: None)

    def start_containers(self, name: str) -> None:
        """One on each host in each network."""
        for host in self.hosts:
            for network in host.networks:
                self.runtime.start(host.start(network, name))
        self.runtime.run(lambda: None)

    def stop_containers(self, host: Host) -> None:
        for network in host.networks:
            for name in network.running():
                self.runtime.start(host.stop(network, name))
        self.runtime.run(lambda: None)

    def settle(self, check: Callable[[], None]) -> None:
        """Nothing fails any more, and every host reconciles until nothing changes."""
        self.runtime.faults = 0.0
        self.runtime.run(check)
        for host in self.hosts * 2:
            host.allocations.age()
        for _ in range(ROUNDS_MAX):
            before = self.runtime.index, [list(host.networks) for host in self.hosts]
            for host in self.hosts:
                self.runtime.start(host.reconcile())
            self.runtime.run(check)
            if before == (self.runtime.index, [list(host.networks) for host in self.hosts]):
                return
        raise AssertionError(f"no peace after {ROUNDS_MAX} rounds")

    def conflicts(self) -> set[str]:
        """What the hosts' last reconciliations have left."""
        return {conflict for host in self.hosts for conflict in host.controller.conflicts}

    def check_harmony(self) -> None:
        view = self.runtime.view()
        stored = {(network.vni, network.name) for network in view.all.networks}
        names = [name for _, name in stored]
        assert "" not in names
        assert len(names) == len(set(names))
        for one, other in combinations(view.all.networks, 2):
            assert not one.addresses().overlaps(other.addresses())
        for host in self.hosts:
            assert {(network.shared.vni, network.shared.name) for network in host.networks} == stored
            assert not host.controller.missing_networks(view, ()), "a host reports a network that it has as missing"
        assert set(view.endpoints) == {vni for vni, _ in stored}
        assert not any(endpoints.by_address for endpoints in view.endpoints.values()), "addresses are left behind"


def run_disaster(seed: int, disaster: str) -> None:
    """Calls the method of ``Run`` with that name while containers run. Raises Violation."""
    run = Run(seed)
    try:
        run.live(ACTIONS // 4)
        run.backup = dict(run.runtime.entries)
        run.live(run.runtime.random.randrange(ACTIONS // 4))
        run.settle(run.check_addresses)
        run.start_containers("old")
        getattr(run, disaster)()
        run.settle(lambda: None)
        assert not run.conflicts()
        run.runtime.seen["same address"] = 0
        run.start_containers("new")
        run.check_addresses()
        for host in run.hosts:
            run.stop_containers(host)
        run.settle(run.check_addresses)
        run.check_harmony()
        assert not run.runtime.seen["same address"], "a conflict after all hosts had reconciled"
        assert not run.conflicts()
    except Exception as error:
        raise Violation(f"{error!r} with seed {seed} and disaster {disaster}") from error
