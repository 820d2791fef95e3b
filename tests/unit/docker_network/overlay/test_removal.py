"""What becomes of a shared network that a user removes on one host, or creates there a second time."""

from contextlib import nullcontext

import pytest

from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.compose import COMPOSE_PROJECT
from pyconsul.docker_network.overlay.declarations import COMPOSE_RULE, RULE
from pyconsul.docker_network.overlay.lost_changes import SAME_UP_SECONDS
from pyconsul.docker_network.overlay.options import ENCRYPTED
from tests.sim.overlay_cluster import Host, Runtime

pytestmark = pytest.mark.virtual_time


class RecordingHost(Host):
    """Reconciles only on request, and records the plugin's warnings and the networks that it creates."""

    def __init__(self, runtime, number):
        self.warnings, self.made = [], []
        super().__init__(runtime, f"docker{number}", f"192.0.2.{number}")

    def notice(self):
        pass

    def hear(self, text):
        self.warnings.append(text)

    async def make(self, network):
        self.made.append(network.name)
        await super().make(network)


async def host_with_network(is_used=True, labels=None, seed=1):
    """The host that has created the encrypted network db. ``is_used``: another host runs a container in it."""
    runtime = Runtime(seed)
    here, there = RecordingHost(runtime, 1), RecordingHost(runtime, 2)
    await here.create("db", "", options={ENCRYPTED: ""}, labels=labels)
    await here.reconcile()
    await there.reconcile()
    if is_used:
        await there.start(there.named("db"), "web")
    return here


@pytest.mark.parametrize(
    ("labels", "rule"), [({}, RULE), ({COMPOSE_PROJECT: "shop"}, COMPOSE_RULE)], ids=["by-hand", "compose"]
)
async def test_removing_a_network_used_on_another_host_recreates_it_at_once_with_a_warning(labels, rule):
    host = await host_with_network(labels=labels)
    removed = host.named("db")
    await host.remove(removed)
    assert host.named("db").id != removed.id and host.named("db").shared == removed.shared
    assert host.warnings == [f"the network db stays: it has containers on docker2. {rule}"]


async def test_an_undone_replacement_by_compose_fails_only_the_next_start_in_that_network():
    host = await host_with_network(labels={COMPOSE_PROJECT: "shop"})
    await host.create("other", "")
    host.has_disconnected_services = True
    await host.remove(host.named("db"))
    assert await host.start(host.named("other"), "bystander")
    with pytest.raises(Refused) as refused:
        await host.start(host.named("db"), "service")
    assert str(refused.value) == (
        f"the network db stays: it has containers on docker2. {COMPOSE_RULE}. To keep them, restore the file, or "
        "declare only external: true and name: db, and run up again"
    )
    assert await host.start(host.named("db"), "service")


async def test_undone_replacements_of_two_networks_fail_one_start_and_not_that_of_the_next_up():
    host = await host_with_network(labels={COMPOSE_PROJECT: "shop"})
    await host.create("front", "", labels={COMPOSE_PROJECT: "shop"})
    await host.reconcile()
    third = RecordingHost(host.runtime, 3)
    await third.reconcile()
    await third.start(third.named("front"), "proxy")
    host.has_disconnected_services = True
    for name in ("front", "db"):
        await host.remove(host.named(name))
    with pytest.raises(Refused, match="the network db stays"):
        await host.start(host.named("db"), "service")
    assert await host.start(host.named("front"), "service")


@pytest.mark.parametrize("labels", [{}, {COMPOSE_PROJECT: "shop"}], ids=["by-hand", "compose"])
@pytest.mark.parametrize("seems_removed_by_up", [False, True], ids=["by-down", "by-up"])
async def test_a_removal_without_services_fails_one_start_if_up_seems_to_have_made_it(labels, seems_removed_by_up):
    host = await host_with_network(labels=labels)
    host.seems_removed_by_up = seems_removed_by_up
    await host.remove(host.named("db"))
    with pytest.raises(Refused, match="stays") if labels and seems_removed_by_up else nullcontext():
        await host.start(host.named("db"), "service")
    assert await host.start(host.named("db"), "next")


async def test_a_restarted_engine_is_not_asked_who_has_removed_a_network():
    host = await host_with_network(labels={COMPOSE_PROJECT: "shop"})
    host.seems_removed_by_up = True
    await host.remove(host.named("db"))
    host.controller.engine_started()
    assert await host.start(host.named("db"), "service")


@pytest.mark.parametrize(
    ("starts", "refused"),
    [
        pytest.param(["a", "b", "c", "b", "a", "d"], 3, id="one-after-another"),
        pytest.param(["a b c", "b c", "c", "a b c"], 3, id="concurrently"),
        pytest.param(["a", "", "b"], 1, id="then-docker-run"),
        pytest.param(["a", "later", "b"], 1, id="then-a-pause"),
        pytest.param(["", "a"], 1, id="engine-without-locks"),
    ],
)
async def test_an_undone_replacement_refuses_each_service_of_one_up_and_none_of_the_next(starts, refused):
    """Each of the ``starts`` names the services that the engine is starting when a request for an address comes."""
    host = await host_with_network(labels={COMPOSE_PROJECT: "shop"})
    host.has_disconnected_services = True
    await host.remove(host.named("db"))
    for number, starting in enumerate(starts):
        host.starting_services = starting.split()
        host.seconds += SAME_UP_SECONDS * (1.1 if starting == "later" else 0.9)
        with pytest.raises(Refused) if number < refused else nullcontext():
            await host.start(host.named("db"), f"container{number}")


async def test_a_prune_after_an_undone_replacement_lets_the_next_container_start():
    host = await host_with_network(labels={COMPOSE_PROJECT: "shop"})
    for host.has_disconnected_services in (True, False):
        await host.remove(host.named("db"))
    assert await host.start(host.named("db"), "service")


async def test_a_network_removed_while_the_store_does_not_answer_is_back_after_the_next_reconciliation():
    host = await host_with_network()
    host.runtime.faults = 1
    await host.remove(host.named("db"))
    assert not host.named("db")
    host.runtime.faults = 0
    await host.reconcile()
    assert host.named("db")


async def test_a_network_whose_removal_the_engine_never_reports_is_back_after_the_next_reconciliation():
    host = await host_with_network()
    for _ in range(2):  # the user's network, and then the plugin's copy
        host.networks.clear()
        await host.reconcile()
        assert host.named("db")


@pytest.mark.parametrize("is_used", [False, True], ids=["unused", "used"])
async def test_a_reconciliation_does_not_create_a_network_that_is_being_removed(is_used):
    """Only the removal itself brings a used network back, once."""
    for seed in range(100):
        host = await host_with_network(is_used, seed=seed)
        if seed % 3 == 0:  # a restarted plugin knows the network only from the engine's list
            host.kill_plugin()
            await host.reconcile()
        host.runtime.start(host.remove(host.named("db")))
        host.runtime.run(lambda: None, seed % 10)
        host.runtime.start(host.reconcile())
        host.runtime.run(lambda: None)
        assert host.made == ["db"] * is_used, f"seed {seed}"


@pytest.mark.parametrize("overlaps", [False, True], ids=["alone", "while-an-earlier-removal-ends"])
async def test_reconciliation_does_not_recreate_a_network_during_a_slow_removal(overlaps):
    host = await host_with_network()
    if overlaps:
        host.runtime.start(host.remove(host.named("db")))
        while not (host.made and host.named("db")):
            host.runtime.run(lambda: None, 1)
        host.made.clear()
    slow_removal = host.controller.network_removed(host.networks.pop().shared.vni)
    slow_removal.send(None)
    host.runtime.run(lambda: None)
    await host.reconcile()
    assert host.made == []
    host.runtime.start(slow_removal)
    host.runtime.run(lambda: None)
    assert host.made == ["db"]


@pytest.mark.parametrize("encrypted", ["true", "false"])
async def test_duplicate_network_is_replaced_by_the_original_and_reported_if_settings_differ(encrypted):
    first = await host_with_network()
    late = RecordingHost(first.runtime, 3)
    await late.create("db", "", options={ENCRYPTED: encrypted})
    await late.reconcile()
    assert late.made == ["db"] and late.named("db").shared == first.named("db").shared
    reported = "declared on docker3 with encrypted=false, but keeps encrypted=true"
    assert [reported in text for text in late.controller.refusals.values()] == [True] * (encrypted == "false")
    await late.remove(late.named("db"))
    assert not late.controller.refusals
