"""Copies of a service at one agent leave each other's instances alone, and one copy can register at many agents."""

import asyncio
import tempfile

import pytest

import pyconsul
from pyconsul.client.http.client import Answer
from pyconsul.model.healthy import EVERYWHERE
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import elapsed
from tests.unit.client.memory_transport import MemoryTransport
from tests.unit.client.scripted_responses import REFUSED

pytestmark = pytest.mark.virtual_time

HEARTBEAT_SECONDS = 5
DENIED = Answer(403, {}, b"Permission denied")


class HostTransport(MemoryTransport):
    agent_address = "127.0.0.1:8500"


@pytest.fixture(autouse=True)
def own_instance_files(tmp_path, monkeypatch):
    """Tests that run at the same time would otherwise share their instances, as workers do."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.fixture
async def link():
    return HostTransport(MemoryAgent())


async def start(link, port):
    return await link.client.services.registered("shop", address="10.0.0.1", port=port).__aenter__()


async def listed(link):
    return {each.id: (each.port, each.status) for each in await link.client.services.find("shop", passing=False)}


async def test_the_newest_copy_has_the_name_as_its_id_and_the_earlier_one_goes_on_under_another(link):
    old, new = await start(link, 80), await start(link, 81)
    await asyncio.sleep(HEARTBEAT_SECONDS + 1)
    assert await listed(link) == {"shop": (81, "passing"), "shop-10.0.0.1-80": (80, "passing")}
    await new.__aexit__(None)
    await asyncio.sleep(HEARTBEAT_SECONDS + 1)
    assert await listed(link) == {"shop-10.0.0.1-80": (80, "passing")}
    await old.__aexit__(None)
    assert await listed(link) == {}


@pytest.mark.parametrize("drains_first", [False, True])
async def test_the_drain_report_and_end_of_an_old_copy_leave_the_new_one_passing(link, drains_first):
    old = await start(link, 80)
    if drains_first:
        await old.drain()
    new = await start(link, 81)
    for step in (old.drain, lambda: old.report("critical"), lambda: old.__aexit__(None)):
        await step()
        assert await listed(link) == {"shop": (81, "passing")}
    await new.__aexit__(None)


async def test_the_heartbeats_of_a_survivor_do_not_keep_a_crashed_copy_passing(link):
    survivor = await start(link, 80)
    await link.client.services.register("shop", address="10.0.0.2", port=80, check={"TTL": "15s"})
    await link.client.services.report("shop", "critical")  # as the end of its TTL does
    await asyncio.sleep(20)
    assert await listed(link) == {"shop": (80, "critical"), "shop-10.0.0.1-80": (80, "passing")}
    await survivor.__aexit__(None)


async def test_the_workers_of_a_displaced_copy_stay_one_instance_and_leave_nothing(link):
    first, other_copy = await start(link, 80), await start(link, 81)
    await asyncio.sleep(HEARTBEAT_SECONDS + 1)
    await other_copy.__aexit__(None)
    second = await start(link, 80)
    await first.__aexit__(None)
    await asyncio.sleep(HEARTBEAT_SECONDS + 1)
    assert await listed(link) == {"shop-10.0.0.1-80": (80, "passing")}
    await second.__aexit__(None)
    assert await listed(link) == {}


class ThreeAgents(MemoryTransport):
    """Each has its own catalog. One in ``hung`` answers no request."""

    def __init__(self):
        self.links = {address: MemoryTransport(MemoryAgent()) for address in ("", "b:1", "c:1")}
        self.hung = set()
        self.client = pyconsul.AsyncClient(["a:1", "b:1", "c:1"], transport=self)

    async def request(self, call):
        if call.address in self.hung:
            await asyncio.sleep(call.timeout_s)
            raise pyconsul.RequestError("timed out", sent=True)
        return await self.links[call.address].request(call)

    def registered(self):
        return self.client.services.registered("shop", address="10.0.0.1", port=80, everywhere=True)

    async def statuses(self):
        found = [await each.agent.ask("GET", "/v1/health/checks/shop") for each in self.links.values()]
        return [checks[0]["Status"] if checks else None for checks in found]


@pytest.mark.parametrize("fault", ["dead", "hung", "refusing"])
async def test_a_faulty_first_agent_delays_neither_the_start_nor_the_drain_of_a_registration_everywhere(fault):
    agents = ThreeAgents()
    agents.hung = {""} if fault == "hung" else set()
    agents.links[""].fault = {"dead": REFUSED, "refusing": DENIED}.get(fault)
    async with agents.registered() as registration:
        assert elapsed() < 1
        await registration.wait(60)
        assert await agents.statuses() == [None, "passing", "passing"]
        began = elapsed()
        await registration.drain()
        assert elapsed() == began and await agents.statuses() == [None, "critical", "critical"]
        agents.hung, agents.links[""].fault = set(), None
        await registration.wait(30)
        assert await agents.statuses() == ["critical"] * 3
    assert await agents.statuses() == [None] * 3


async def test_an_agent_that_has_just_hung_delays_one_report_by_a_second_and_gets_the_status_later():
    agents = ThreeAgents()
    async with agents.registered() as registration:
        await registration.wait(1)
        agents.hung, began = {""}, elapsed()
        await registration.report("warning")
        await registration.report("critical")
        assert elapsed() - began == pytest.approx(1) and await agents.statuses() == ["passing", "critical", "critical"]
        agents.hung = set()
        await registration.wait(1)
        assert await agents.statuses() == ["critical"] * 3


@pytest.mark.parametrize(("faults", "error"), [([REFUSED] * 3, "refused"), ([REFUSED, DENIED, DENIED], "denied")])
async def test_a_registration_everywhere_does_not_start_if_no_agent_takes_it(faults, error):
    agents = ThreeAgents()
    for link, fault in zip(agents.links.values(), faults, strict=True):
        link.fault = fault
    with pytest.raises(pyconsul.ClientError, match=error):
        await agents.registered().__aenter__()
    assert len(asyncio.all_tasks()) == 1


async def test_a_token_that_all_agents_refuse_later_is_raised_by_wait():
    agents = ThreeAgents()
    with pytest.raises(pyconsul.PermissionDenied):
        async with agents.registered() as registration:
            for link in agents.links.values():
                link.fault = DENIED
            await registration.wait(60)
    assert elapsed() < 60


async def test_a_registration_everywhere_warns_if_the_client_has_only_one_agent(link, caplog):
    async with link.client.services.registered("shop", address="10.0.0.1", everywhere=True):
        assert "is at only one agent" in caplog.text


async def test_a_registration_everywhere_needs_an_address(link):
    with pytest.raises(ValueError, match="needs the instance's address"):
        link.client.services.registered("shop", port=80, everywhere=True)


@pytest.mark.parametrize(("meta", "statuses"), [({EVERYWHERE: "true"}, ["passing"]), ({}, ["critical", "passing"])])
async def test_only_an_instance_that_is_marked_as_registered_everywhere_is_found_once(link, meta, statuses):
    for node, status in (("a", "critical"), ("b", "passing")):
        service = {"ID": "shop-1", "Service": "shop", "Address": "10.0.0.1", "Port": 80, "Meta": meta}
        check = {"CheckID": "c", "Name": "c", "ServiceID": "shop-1", "Status": status}
        body = {"Node": node, "Address": "10.0.1.1", "Service": service, "Check": check}
        await link.agent.ask("PUT", "/v1/catalog/register", body)
    found = await link.client.services.find("shop", passing=False)
    async with link.client.service_view("shop", passing=False) as view:
        assert [each.status for each in found] == [each.status for each in view.value] == statuses
