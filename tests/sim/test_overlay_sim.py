"""Docker hosts share networks while helpers and machines die, the store fails, and all of them want the same names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from itertools import combinations

import pytest

from pyconsul.model.kv import KVEntry
from pyconsul_cli.docker_network.overlay.changes import forget_host
from tests.sim.overlay_cluster import NAMES, Host, Runtime
from tests.support.seeds import first_seed

SEEDS = 200
ACTIONS = 40
ROUNDS_MAX = 12


class Run:
    def __init__(self, seed: int) -> None:
        self.runtime = Runtime(seed)
        self.hosts = [Host(self.runtime, f"docker{number}") for number in (1, 2, 3)]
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
                runtime.start(host.create(name, subnet))
            case 3 | 4 | 5 | 6 if network:
                runtime.start(host.run(network, f"c{runtime.random.randrange(99)}", runtime.random.randrange(60)))
            case 7 | 8 if network:
                runtime.start(host.remove(network))
            case 9:
                host.kill_helper()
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
                    if network.shared.vni not in view.networks and self.runtime.seen["cannot be shared"]:
                        continue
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
        host.kill_helper()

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
        """Nothing fails any more, and every host compares until nothing changes."""
        self.runtime.faults = 0.0
        self.runtime.run(check)
        for host in self.hosts * 2:
            host.keeper.age_allocations()
        for _ in range(ROUNDS_MAX):
            before = self.runtime.index, [list(host.networks) for host in self.hosts]
            for host in self.hosts:
                self.runtime.start(host.reconcile())
            self.runtime.run(check)
            if before == (self.runtime.index, [list(host.networks) for host in self.hosts]):
                return
        raise AssertionError(f"no peace after {ROUNDS_MAX} rounds")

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
        assert set(view.endpoints) == {vni for vni, _ in stored}
        assert not any(endpoints.by_address for endpoints in view.endpoints.values()), "addresses are left behind"


@pytest.mark.parametrize("block", [0, *(pytest.param(block, marks=pytest.mark.slow) for block in range(1, 5))])
def test_hosts_converge_on_the_same_networks_under_faults(block: int) -> None:
    seen: Counter[str] = Counter()
    for seed in range(block * SEEDS // 5, (block + 1) * SEEDS // 5):
        run = Run(first_seed() + seed)
        run.runtime.faults = run.runtime.random.choice([0.0, 0.02, 0.2])
        try:
            run.live(ACTIONS)
            run.settle(run.check_addresses)
            run.check_harmony()
        except BaseException:
            print(f"seed {first_seed() + seed}")
            raise
        seen += run.runtime.seen
    assert {"stays", "removing", "conflict"} <= set(seen), seen
    assert not {"cannot be shared", "same address"} & set(seen), seen


DISASTERS = [Run.restore_the_store, Run.forget_a_host, Run.lose_a_host, Run.reboot_a_host, Run.lose_files]


@pytest.mark.parametrize("disaster", DISASTERS, ids=lambda disaster: disaster.__name__)
def test_running_containers_keep_their_addresses_and_networks(disaster: Callable[[Run], None]) -> None:
    """Whatever the store or a host has forgotten. Only if a restored store has another network with the same name or
    addresses, administrators must decide, and are told so."""
    for seed in range(SEEDS // 5):
        run = Run(first_seed() + seed)
        try:
            run.live(ACTIONS // 4)
            run.backup = dict(run.runtime.entries)
            run.live(run.runtime.random.randrange(ACTIONS // 4))
            run.settle(run.check_addresses)
            run.start_containers("old")
            disaster(run)
            run.settle(lambda: None)
            run.start_containers("new")
            run.check_addresses()
            for host in run.hosts:
                run.stop_containers(host)
            run.settle(run.check_addresses)
            run.check_harmony()
            assert not run.runtime.seen["same address"]
        except BaseException:
            print(f"seed {first_seed() + seed}")
            raise


def test_a_network_that_is_being_made_is_left_alone() -> None:
    runtime = Runtime(1)
    host = Host(runtime, "docker1")

    async def create() -> None:
        network = await host.keeper.add_network(1)
        await host.keeper.reconcile()
        assert network.vni in runtime.view().networks
        host.kill_helper()  # now nobody makes it any more
        await host.keeper.reconcile()
        assert network.vni not in runtime.view().networks

    runtime.start(create())
    runtime.run(lambda: None)
    assert not runtime.seen["RetryError"]


def test_an_address_that_is_asked_for_again_is_new() -> None:
    """A container with an address of its own restarts: it is not connected yet when the time passes."""
    runtime = Runtime(1)
    host = Host(runtime, "docker1")

    async def restart() -> None:
        await host.create("prod", "")
        network = host.networks[0]
        address = await host.start(network, "web")
        host.keeper.age_allocations()
        await host.stop(network, "web")
        assert await host.keeper.add_endpoint(network.shared.vni, address) == address
        host.keeper.age_allocations()
        await host.keeper.reconcile()
        assert address in runtime.view().endpoints[network.shared.vni].by_address

    runtime.start(restart())
    runtime.run(lambda: None)
    assert not runtime.seen["RetryError"]
