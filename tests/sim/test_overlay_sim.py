"""Docker hosts share networks while plugins and machines die, the store fails, and all of them want the same names."""

from collections import Counter
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from pyconsul.docker_network.overlay.changes import Container, forget_host
from pyconsul.docker_network.overlay.view import HOSTS
from pyconsul.errors import RetryError
from tests.sim.overlay_churn import Churn
from tests.sim.overlay_cluster import Host, Runtime
from tests.sim.overlay_compose import ComposeLife
from tests.sim.overlay_maintenance import Maintenance
from tests.sim.overlay_run import ACTIONS, Run, run_disaster
from tests.support.seeds import first_seed

SEEDS = 200
MAINTENANCE_SEEDS = 22
"""Per block."""
COMPOSE_SEEDS = 8
BLOCKS = [0, *(pytest.param(block, marks=pytest.mark.slow) for block in range(1, 5))]


@pytest.mark.parametrize("block", BLOCKS)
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


@pytest.mark.parametrize("block", BLOCKS)
def test_container_network_and_host_operations_give_the_same_results_as_a_model_of_dockers_overlay_driver(
    block: int,
) -> None:
    seen = Maintenance.run_seeds(first_seed() + block * MAINTENANCE_SEEDS, MAINTENANCE_SEEDS)
    assert {"kept network shared", "reconnected", "stale record reused", "address kept", "duplicate"} <= set(seen), seen
    assert "restarted without the store" in seen
    assert {"first instruction in two networks", "resolved by pings", "no quorum", "HostConflictError"} <= set(seen), (
        seen
    )


@pytest.mark.parametrize("block", BLOCKS)
def test_concurrent_maintenance_under_faults_never_gives_two_containers_one_address(block: int) -> None:
    seen = Churn.run_seeds(first_seed() + block * MAINTENANCE_SEEDS, MAINTENANCE_SEEDS)
    assert {"not attached", "stale record reused", "AddressInUseError", "HostConflictError"} <= set(seen), seen
    assert "restarted without the store" in seen


@pytest.mark.parametrize("block", BLOCKS)
def test_compose_redeploys_on_any_host_and_network_settings_change_only_while_no_container_runs(block: int) -> None:
    seen = ComposeLife.run_seeds(first_seed() + block * COMPOSE_SEEDS, COMPOSE_SEEDS)
    assert {"pruned", "setting kept", "setting changed"} <= set(seen), seen
    assert {"two at once", "displaced", "alias in two networks"} <= set(seen), seen


DISASTERS = [Run.restore_the_store, Run.forget_a_host, Run.lose_a_host, Run.reboot_a_host, Run.lose_files]


@pytest.mark.gate
@pytest.mark.parametrize("disaster", DISASTERS, ids=lambda disaster: disaster.__name__)
def test_running_containers_keep_their_addresses_and_networks_when_the_store_or_a_host_loses_state(
    disaster: Callable[[Run], None],
) -> None:
    """Whatever the store or a host has forgotten."""
    for seed in range(SEEDS // 5):
        run_disaster(first_seed() + seed, disaster.__name__)


def replace_the_network_and_restore(run: Run, hosts: list[Host], name: str) -> None:
    """The backup has a network db, with a container on each host. Then ``name`` takes its subnet on these hosts."""
    run.runtime.start(run.hosts[0].create("db", ""))
    run.settle(run.check_addresses)
    run.start_containers("old")
    run.settle(run.check_addresses)
    run.backup = dict(run.runtime.entries)
    for host in run.hosts:
        run.stop_containers(host)
    run.remove_networks(run.hosts[0])
    run.settle(run.check_addresses)
    run.runtime.start(run.hosts[0].create(name, ""))
    run.settle(run.check_addresses)
    run.hosts = hosts
    run.start_containers("new")
    run.restore_the_store()
    for host in hosts:
        key = HOSTS + host.name
        run.runtime.entries[key] = replace(run.runtime.entries[key], session="alive")
    run.settle(lambda: None)


@pytest.mark.parametrize("name", ["db", "other"], ids=["same-name", "same-subnet"])
def test_a_network_with_running_containers_displaces_a_conflicting_unused_one_restored_from_a_backup(name: str) -> None:
    run = Run(1)
    replace_the_network_and_restore(run, run.hosts, name)
    run.check_addresses()
    assert not run.conflicts()
    assert [one.name for one in run.runtime.view().all.networks] == [name]


def test_a_network_restored_from_a_backup_stays_and_the_conflict_names_the_down_host_that_has_containers_in_it() -> (
    None
):
    run = Run(1)
    replace_the_network_and_restore(run, run.hosts[:2], "other")
    assert [one.name for one in run.runtime.view().all.networks] == ["db"]
    assert all(host.named("other").running() == ["new"] for host in run.hosts)
    assert min(run.conflicts()) == (
        "the network other of docker1 cannot be shared: another network db (10.77.0.0/24) has its name or addresses, "
        "and has containers too: old on docker3. Start docker3. If it never comes back: pyconsul docker-network forget "
        "docker3"
    )
    assert run.runtime.apply(forget_host(run.runtime.view(), "docker3"))
    run.settle(lambda: None)
    assert [one.name for one in run.runtime.view().all.networks] == ["other"]
    assert not run.conflicts()


def test_the_restored_record_of_a_stopped_container_leaves_no_conflict_about_its_address() -> None:
    run = Run(1)
    former, present, _ = run.hosts
    run.runtime.start(former.create("db", "10.5.0.0/24"))
    run.settle(run.check_addresses)
    run.runtime.start(former.start(former.named("db"), "old", "10.5.0.9"))
    run.settle(run.check_addresses)
    run.backup = dict(run.runtime.entries)
    run.stop_containers(former)
    run.runtime.start(present.start(present.named("db"), "new", "10.5.0.9"))
    run.settle(run.check_addresses)
    run.restore_the_store()
    run.runtime.start(present.reconcile())  # before the former host frees the address again
    run.runtime.run(lambda: None)
    assert run.conflicts()
    run.settle(lambda: None)
    run.check_addresses()
    assert not run.conflicts()


def test_two_running_containers_with_one_address_are_reported_as_a_conflict_until_one_stops() -> None:
    run = Run(1)
    first, second, _ = run.hosts
    run.runtime.start(first.create("db", "10.5.0.0/24"))
    run.settle(run.check_addresses)
    run.backup = dict(run.runtime.entries)
    run.runtime.start(first.start(first.named("db"), "old", "10.5.0.9"))
    run.settle(run.check_addresses)
    run.restore_the_store()
    run.runtime.start(second.start(second.named("db"), "new", "10.5.0.9"))
    run.runtime.run(lambda: None)  # before the first host records its container again
    run.settle(lambda: None)
    assert run.conflicts() == {
        "containers on docker1 and on docker2 have the same address 10.5.0.9: restart one of them"
    }
    run.stop_containers(second)
    run.settle(lambda: None)
    run.check_addresses()
    assert not run.conflicts()


def test_reconciliation_keeps_a_network_that_is_being_created_until_its_plugin_dies() -> None:
    runtime = Runtime(1)
    host = Host(runtime, "docker1", "192.0.2.1")

    async def create() -> None:
        network = await host.controller.add_network(1)
        await host.controller.reconcile()
        assert network.vni in runtime.view().networks
        host.kill_plugin()  # now nobody makes it any more
        await host.controller.reconcile()
        assert network.vni not in runtime.view().networks

    runtime.start(create())
    runtime.run(lambda: None)
    assert not runtime.seen["RetryError"]


def test_reconciliation_keeps_an_address_that_a_restarting_container_has_requested_again() -> None:
    """A container with an address of its own restarts: it is not connected yet when the time passes."""
    runtime = Runtime(1)
    host = Host(runtime, "docker1", "192.0.2.1")

    async def restart() -> None:
        await host.create("prod", "")
        network = host.networks[0]
        address = await host.start(network, "web")
        host.allocations.age()
        await host.stop(network, "web")
        assert await host.controller.add_endpoint(network.shared.vni, address) == address
        host.allocations.age()
        await host.controller.reconcile()
        assert address in runtime.view().endpoints[network.shared.vni].by_address

    runtime.start(restart())
    runtime.run(lambda: None)
    assert not runtime.seen["RetryError"]


def host_with_network() -> tuple[Run, Host, int]:
    run = Run(1)
    host = run.hosts[0]
    run.runtime.start(host.create("db", "10.5.0.0/24"))
    run.settle(run.check_addresses)
    return run, host, host.networks[0].shared.vni


def test_a_late_release_does_not_free_the_address_of_its_next_container() -> None:
    run, host, vni = host_with_network()
    for step in (host.start(host.networks[0], "next", "10.5.0.9"), host.controller.remove_endpoint(vni, "10.5.0.9")):
        run.runtime.start(step)
        run.runtime.run(run.check_addresses)
    assert "10.5.0.9" in run.runtime.view().endpoints[vni].by_address


def test_a_reconciliation_that_spans_a_docker_restart_keeps_the_address_of_a_container_that_started_meanwhile() -> None:
    for steps in range(8):
        run, host, vni = host_with_network()
        run.runtime.start(host.controller.add_endpoint(vni, "10.5.0.9"))
        run.runtime.run(run.check_addresses)
        run.runtime.start(host.reconcile())
        run.runtime.run(run.check_addresses, steps)
        host.attach(vni, "web", ["10.5.0.9"])
        host.networks[0].endpoints["10.5.0.9"] = Container("web", ["web"])
        host.controller.engine_started()  # with live-restore
        run.runtime.run(run.check_addresses)
        assert "10.5.0.9" in run.runtime.view().endpoints[vni].by_address


def test_an_allocated_address_can_be_attached_to_only_one_interface_and_only_after_it_is_committed() -> None:
    run, host, vni = host_with_network()
    run.runtime.start(host.controller.add_endpoint(vni, "10.5.0.9"))
    while "10.5.0.9" not in run.runtime.view().endpoints[vni].by_address:
        with pytest.raises(RetryError):
            host.allocations.attach((vni, "10.5.0.9"))
        run.runtime.run(run.check_addresses, 1)
    run.runtime.run(run.check_addresses)
    host.allocations.attach((vni, "10.5.0.9"))
    with pytest.raises(RetryError):
        host.allocations.attach((vni, "10.5.0.9"))
