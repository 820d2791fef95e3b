"""Several registrations of one instance. File locks exclude each other within one process, too."""

from __future__ import annotations

import asyncio
import tempfile

import pytest

from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport

pytestmark = pytest.mark.virtual_time


class HostTransport(MemoryTransport):
    agent_address = "127.0.0.1:8500"


@pytest.fixture
async def link(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return HostTransport(MemoryAgent())


async def start(link, port=80):
    return await link.client.services.registered("shop", port=port).__aenter__()


async def ports(link):
    return [each.port for each in await link.client.services.find("shop")]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 2, 0)])
async def test_only_the_last_worker_deregisters_and_leaves_no_file(link, tmp_path, order):
    workers = [await start(link) for _ in order]
    for number in order:
        assert await ports(link) == [80]
        await workers[number].__aexit__(None)
    assert await ports(link) == [] and list(tmp_path.iterdir()) == []


async def test_workers_that_end_together_deregister(link):
    await asyncio.gather(*[each.__aexit__(None) for each in [await start(link) for _ in range(3)]])
    assert await ports(link) == []


@pytest.mark.parametrize(("leaves", "stays"), [(80, 81), (81, 80)])
async def test_the_agent_soon_has_the_port_of_the_worker_that_stays(link, leaves, stays):
    workers = {port: await start(link, port) for port in (80, 81)}
    await workers[leaves].__aexit__(None)
    await asyncio.sleep(1)
    assert await ports(link) == [stays]
    await workers[stays].__aexit__(None)


async def test_the_last_report_of_a_worker_that_has_ended_is_soon_replaced(link):
    old, new = await start(link), await start(link)
    await old.report("critical", "draining")
    await old.__aexit__(None)
    await asyncio.sleep(1)
    assert await ports(link) == [80]
    await new.__aexit__(None)


async def test_a_worker_that_starts_during_the_deregistration_registers_after_it(link, monkeypatch):
    old, request = await start(link), link.request

    async def late_deregistration(call):
        await asyncio.sleep(1 if "deregister" in call.path else 0)
        return await request(call)

    monkeypatch.setattr(link, "request", late_deregistration)
    ending = asyncio.create_task(old.__aexit__(None))
    await asyncio.sleep(0.1)
    new = await start(link)
    await ending
    assert await ports(link) == [80]
    await new.__aexit__(None)


async def test_workers_find_each_other_again_after_their_file_was_removed(link, tmp_path):
    old = await start(link)
    next(tmp_path.iterdir()).unlink()
    await asyncio.sleep(6)
    await (await start(link)).__aexit__(None)
    assert await ports(link) == [80]
    await old.__aexit__(None)


async def test_the_same_id_at_another_agent_is_another_instance(link):
    elsewhere = HostTransport(MemoryAgent())
    elsewhere.agent_address = "127.0.0.2:8500"
    async with link.client.services.registered("shop"):
        await (await start(elsewhere)).__aexit__(None)
        assert await ports(elsewhere) == []


async def test_without_a_usable_directory_each_worker_deregisters(link, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    old, new = await start(link), await start(link)
    await old.__aexit__(None)
    assert await ports(link) == []
    await asyncio.sleep(6)
    assert await ports(link) == [80]
    await new.__aexit__(None)
