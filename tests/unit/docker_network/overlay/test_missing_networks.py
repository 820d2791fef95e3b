"""A host knows which shared networks its engine lacks, whatever keeps them out."""

from unittest.mock import AsyncMock

import pytest

from pyconsul.docker_network.overlay.interfaces import EngineError
from pyconsul.docker_network.overlay.missing_networks import NOT_CREATED_YET, describe_missing
from pyconsul.errors import RetryError
from tests.sim.overlay_cluster import Host, Runtime

pytestmark = pytest.mark.virtual_time


class QuietHost(Host):
    """Reconciles only on request."""

    def notice(self):
        pass

    def missing(self):
        """Returns the causes by the networks' names."""
        view = self.runtime.view()
        missing = self.controller.missing_networks(view, [one.shared for one in self.networks])
        return {view.networks[vni].name: cause for vni, cause in missing.items()}


@pytest.fixture
async def hosts():
    """The first host has shared the network ``db``. The second one has not reconciled since."""
    runtime = Runtime(1)
    maker, other = QuietHost(runtime, "docker1", "192.0.2.1"), QuietHost(runtime, "docker2", "192.0.2.2")
    await other.reconcile()
    await maker.create("db", "10.5.0.0/24")
    await maker.reconcile()
    return maker, other


async def test_network_is_missing_without_any_error_until_a_reconciliation_has_created_it(hosts):
    maker, other = hosts
    assert (maker.missing(), other.missing()) == ({}, {"db": NOT_CREATED_YET})
    await other.reconcile()
    assert other.missing() == {}


async def test_each_network_that_the_engine_refuses_is_missing_with_its_own_error(hosts):
    maker, other = hosts
    for number, name in enumerate(("web", "fine"), 6):
        await maker.create(name, f"10.{number}.0.0/24")
    await maker.reconcile()

    async def make(network, make=other.make):
        if network.name != "fine":
            raise EngineError(f"no {network.name}")
        await make(network)

    other.make = make
    with pytest.raises(EngineError):
        await other.reconcile()
    assert other.missing() == {"db": "no db", "web": "no web"}


@pytest.mark.parametrize("is_restarted", [False, True], ids=["running-plugin", "restarted-plugin"])
async def test_silent_engine_lacks_only_the_networks_that_are_newer_than_its_silence(hosts, is_restarted):
    maker, other = hosts
    await other.reconcile()
    other.engine_answers = False
    if is_restarted:
        other.kill_plugin()
    await maker.create("web", "10.6.0.0/24")
    await maker.reconcile()
    with pytest.raises(EngineError) as raised:
        await other.reconcile()
    assert other.missing() == {"web": str(raised.value)}

    await maker.remove(maker.named("web"))
    assert other.missing() == {}


async def test_failed_read_of_the_store_is_the_cause_only_until_a_read_succeeds(hosts, monkeypatch):
    other = hosts[1]
    with monkeypatch.context() as patch, pytest.raises(RetryError):
        patch.setattr(other, "reaches_store", lambda: False)
        await other.reconcile()
    assert other.missing() == {"db": "the store does not answer"}
    other.make = AsyncMock(side_effect=EngineError("the name is taken"))
    with pytest.raises(EngineError):
        await other.reconcile()
    assert other.missing() == {"db": "the name is taken"}


async def test_network_that_the_engine_has_lost_is_missing_although_the_plugins_files_have_it(hosts):
    maker = hosts[0]
    recorded = [maker.networks.pop().shared]
    maker.make = AsyncMock(side_effect=EngineError("the disk is full"))
    with pytest.raises(EngineError):
        await maker.reconcile()
    assert maker.controller.missing_networks(maker.runtime.view(), recorded) == {recorded[0].vni: "the disk is full"}


async def test_network_that_has_no_name_yet_is_missing_nowhere(hosts):
    maker, other = hosts
    await other.reconcile()
    await maker.controller.add_network(7, "10.6.0.0/24")
    assert (maker.missing(), other.missing()) == ({}, {})


def test_networks_with_the_same_cause_share_one_message():
    assert describe_missing("docker2", {"web": "Docker is down", "front": "it is taken", "db": "Docker is down"}) == {
        "the networks db, web are missing on docker2: Docker is down",
        "the network front is missing on docker2: it is taken",
    }
