"""Which plugin owns a host's record, when the name is the same but the address is not."""

from contextlib import nullcontext
from types import SimpleNamespace

import msgspec
import pytest

from pyconsul.client.http.settings import Settings
from pyconsul.docker_network import data_plane
from pyconsul.docker_network.agent_store import AgentStore
from pyconsul.docker_network.overlay.changes import HostConflictError
from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.records import Host
from pyconsul.docker_network.ping import PORT, Pinger, Pongs
from pyconsul.docker_network.registration import HostRegistration
from pyconsul.system.clock import SystemClock
from pyconsul.testing.memory_server import server

FORMER, PRESENT = "192.0.2.1", "192.0.2.2"
IDENTITY = Identity("docker1", PRESENT)


class DataPlane:
    def __init__(self, answers=False, own_addresses=()):
        self.own_addresses = own_addresses
        self._answers = answers
        self._peers = {}

    async def set_peers(self, peers):
        self._peers = peers

    async def answers_now(self, address):
        return self._answers and address in self._peers


@pytest.fixture
async def store():
    with server() as consul:
        made = AgentStore(IDENTITY, Settings(consul.address), SystemClock())
        made.consul = consul
        yield made
        await made.close()


async def test_restarted_plugin_reuses_the_session_that_locks_its_host_record(store):
    await HostRegistration(IDENTITY, store, DataPlane()).renew(Host(PRESENT))
    _, session = await store.read_host()
    await HostRegistration(IDENTITY, store, DataPlane()).renew(Host(PRESENT, "key"))
    assert await store.read_host() == (Host(PRESENT, "key"), session)


@pytest.mark.parametrize("was_own", [False, True], ids=["other machine", "this machine"])
@pytest.mark.parametrize("answers", [False, True], ids=["silent", "answers"])
@pytest.mark.parametrize("is_held", [False, True], ids=["released", "held"])
@pytest.mark.consensus
async def test_host_record_is_taken_over_only_if_its_address_is_silent_and_no_other_machine_locks_it(
    store, is_held, answers, was_own
):
    if is_held:
        await HostRegistration(IDENTITY, store, DataPlane()).renew(Host(FORMER))
    else:
        store.consul.client.kv.put("docker-network/hosts/docker1", msgspec.json.encode(Host(FORMER)))
    may_take = not answers and (was_own or not is_held)
    registration = HostRegistration(IDENTITY, store, DataPlane(answers, {FORMER} if was_own else ()))
    with nullcontext() if may_take else pytest.raises(HostConflictError, match="If it is a clone, start its agent"):
        await registration.renew(Host(PRESENT))
    assert (await store.read_host())[0] == Host(PRESENT if may_take else FORMER)
    assert (registration.is_owner, registration.is_rival_alive) == (may_take, answers)


async def test_plugin_updates_its_host_record_if_its_former_address_now_belongs_to_another_host(store):
    store.consul.client.kv.put("docker-network/hosts/docker1", msgspec.json.encode(Host(FORMER)))
    store.consul.client.kv.put("docker-network/hosts/docker2", msgspec.json.encode(Host(FORMER)))
    await HostRegistration(IDENTITY, store, DataPlane(answers=True)).renew(Host(PRESENT))
    assert (await store.read_host())[0] == Host(PRESENT)


@pytest.mark.parametrize(("name", "is_rival"), [("docker1", True), ("", True), ("docker2", False)])
async def test_plugin_at_the_former_address_is_no_conflict_if_its_host_name_differs(name, is_rival):
    """As after two hosts have swapped their addresses."""
    pongs = Pongs(SystemClock())
    own, other = Pinger(IDENTITY, pongs, len), Pinger(Identity(name, FORMER), Pongs(SystemClock()), len)
    own.connection_made(SimpleNamespace(sendto=lambda data, _: other.datagram_received(data, (PRESENT, PORT))))
    other.connection_made(SimpleNamespace(sendto=lambda data, _: own.datagram_received(data, (FORMER, PORT))))
    assert await data_plane.DataPlane(None, None, own, pongs).answers_now(FORMER) == is_rival
