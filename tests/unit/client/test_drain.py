"""A drained instance stays out of rotation until the process that has drained it ends."""

import asyncio

import pytest

from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport
from tests.unit.client.scripted_responses import REFUSED

pytestmark = pytest.mark.virtual_time


@pytest.fixture
async def link():
    return MemoryTransport(MemoryAgent())


async def statuses(link):
    return [each.status for each in await link.client.services.find("shop", passing=False)]


async def test_a_drain_outlasts_heartbeats_reports_and_a_new_registration_but_not_its_block(link):
    async with link.client.services.registered("shop") as registration:
        await registration.drain()
        assert await statuses(link) == ["critical"]
        await registration.report("passing")
        assert await statuses(link) == ["critical"]
        await link.client.services.deregister("shop")
        await asyncio.sleep(60)
        assert await statuses(link) == ["critical"]
    async with link.client.services.registered("shop"):
        assert await statuses(link) == ["passing"]


async def test_a_drain_during_an_outage_warns_and_is_delivered_afterwards(link, caplog):
    async with link.client.services.registered("shop", ttl_s=600) as registration:
        link.fault = REFUSED
        await registration.drain(3)
        link.fault = None
        await asyncio.sleep(201)
        assert "is not drained yet" in caplog.text and await statuses(link) == ["critical"]


async def test_a_heartbeat_that_arrives_after_the_drain_does_not_undo_it(link, monkeypatch):
    request = link.request

    async def slow_if_passing(call):
        await asyncio.sleep(2 if b'"passing"' in (call.body or b"") else 0)
        return await request(call)

    async with link.client.services.registered("shop", ttl_s=30) as registration:
        monkeypatch.setattr(link, "request", slow_if_passing)
        await asyncio.sleep(11)
        await registration.drain(2)
        assert await statuses(link) == ["critical"]


async def test_a_second_ttl_check_is_refused(link):
    with pytest.raises(ValueError, match="ttl_s"):
        link.client.services.registered("shop", check={"TTL": "5s"})


@pytest.mark.parametrize("field", ["CheckID", "checkid"])
async def test_a_check_that_would_replace_the_ttl_check_is_refused(link, field):
    with pytest.raises(ValueError, match="service:shop-1"):
        link.client.services.registered("shop", id="shop-1", check={field: "service:shop-1", "TCP": "127.0.0.1:80"})


async def test_the_check_of_a_crashed_predecessor_is_removed_but_maintenance_stays(link):
    client = link.client
    await client.services.register("shop", check={"CheckID": "service:shop:answers", "TTL": "1h"})
    await client.request("PUT", "/v1/agent/service/maintenance/shop", [("enable", "true")])
    async with client.services.registered("shop"):
        assert set((await client.request("GET", "/v1/agent/checks")).json()) == {
            "service:shop",
            "_service_maintenance:shop",
        }


async def test_a_registration_works_at_an_agent_that_blocks_the_list_of_checks():
    link = MemoryTransport(MemoryAgent(agent_config(http_config={"block_endpoints": ["/v1/agent/checks"]})))
    async with link.client.services.registered("shop"):
        assert await statuses(link) == ["passing"]
