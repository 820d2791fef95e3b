"""Several registrations of one instance. File locks exclude each other within one process, too."""

import asyncio
import os
import tempfile

import pytest

from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport
from tests.unit.client.scripted_responses import REFUSED

pytestmark = pytest.mark.virtual_time


class HostTransport(MemoryTransport):
    agent_address = "127.0.0.1:8500"


@pytest.fixture
async def link(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return HostTransport(MemoryAgent())


async def start(link, port=80):
    return await link.client.services.registered("shop", id="shop", port=port).__aenter__()


async def ports(link):
    return [each.port for each in await link.client.services.find("shop")]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 2, 0)])
async def test_only_the_last_worker_to_exit_deregisters_the_service_and_no_lock_file_is_left(link, tmp_path, order):
    workers = [await start(link) for _ in order]
    for number in order:
        assert await ports(link) == [80]
        await workers[number].__aexit__(None)
    assert await ports(link) == [] and [each.name for each in tmp_path.iterdir()] == [f"pyconsul-locks-{os.geteuid()}"]


async def test_each_additional_service_instance_uses_at_most_one_file_descriptor(link):
    blocks = [await start(link)]
    before = len(os.listdir("/dev/fd"))  # noqa: PTH208
    blocks += [await link.client.services.registered(f"shop{n}", port=80).__aenter__() for n in range(20)]
    assert len(os.listdir("/dev/fd")) - before <= 20  # noqa: PTH208
    await asyncio.gather(*[each.__aexit__(None) for each in blocks])


async def test_service_is_deregistered_when_all_its_workers_exit_at_the_same_time(link):
    await asyncio.gather(*[each.__aexit__(None) for each in [await start(link) for _ in range(3)]])
    assert await ports(link) == []


@pytest.mark.parametrize(("leaves", "stays"), [(80, 81), (81, 80)])
async def test_remaining_worker_registers_its_own_port_when_another_exits(link, leaves, stays):
    workers = {port: await start(link, port) for port in (80, 81)}
    await workers[leaves].__aexit__(None)
    await asyncio.sleep(1)
    assert await ports(link) == [stays]
    await workers[stays].__aexit__(None)


async def test_check_status_set_by_an_exited_worker_is_soon_replaced(link):
    old, new = await start(link), await start(link)
    await old.report("critical", "draining")
    await old.__aexit__(None)
    await asyncio.sleep(1)
    assert await ports(link) == [80]
    await new.__aexit__(None)


async def test_a_service_ends_up_registered_if_a_new_worker_starts_while_the_old_worker_deregisters_it(
    link, monkeypatch
):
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


async def test_two_registrations_of_one_instance_do_not_keep_overwriting_each_other(link, monkeypatch):
    workers, request, paths = [await start(link, port) for port in (80, 81)], link.request, []
    monkeypatch.setattr(link, "request", lambda call: (paths.append(call.path), request(call))[1])
    await asyncio.sleep(20)
    assert paths and not [path for path in paths if "register" in path]
    await asyncio.gather(*[each.__aexit__(None) for each in workers])


@pytest.mark.parametrize("is_response_late", [False, True])
@pytest.mark.parametrize(("leaves", "stays"), [(80, 81), (81, 80)])
async def test_racing_registrations_end_with_the_port_of_the_remaining_worker(
    link, monkeypatch, leaves, stays, is_response_late
):
    request, delays = link.request, [0.2]

    async def first_is_slow(call):
        delay = delays.pop() if delays and "register" in call.path else 0
        await asyncio.sleep(0 if is_response_late else delay)
        response = await request(call)
        await asyncio.sleep(delay if is_response_late else 0)
        return response

    monkeypatch.setattr(link, "request", first_is_slow)
    workers = dict(zip((80, 81), await asyncio.gather(start(link, 80), start(link, 81)), strict=True))
    await workers[leaves].__aexit__(None)
    await asyncio.sleep(1)
    assert await ports(link) == [stays]
    await workers[stays].__aexit__(None)


async def test_failed_reregistration_by_the_remaining_worker_is_retried(link, monkeypatch):
    old, new, request, errors = await start(link, 80), await start(link, 81), link.request, [REFUSED]

    async def fails_once(call):
        if errors and "register" in call.path:
            raise errors.pop()
        return await request(call)

    monkeypatch.setattr(link, "request", fails_once)
    await new.__aexit__(None)
    await asyncio.sleep(2)
    assert await ports(link) == [80] and not errors
    await old.__aexit__(None)


@pytest.mark.parametrize("removed", [slice(1), slice(1, 2), slice(2)])
async def test_workers_still_share_the_instance_after_their_lock_files_were_deleted(link, tmp_path, removed):
    old = await start(link)
    for path in sorted(tmp_path.iterdir())[removed]:
        path.unlink()
    await asyncio.sleep(6)
    await (await start(link)).__aexit__(None)
    assert await ports(link) == [80]
    await old.__aexit__(None)


async def test_remaining_worker_reregisters_even_after_the_lock_files_were_deleted(link, tmp_path):
    stays, leaves = await start(link, 80), await start(link, 81)
    for path in list(tmp_path.iterdir()):
        path.unlink()
    await asyncio.sleep(6)
    stays, leaves = (stays, leaves) if await ports(link) == [81] else (leaves, stays)
    [gone] = await ports(link)
    await leaves.__aexit__(None)
    await asyncio.sleep(2)
    assert await ports(link) == [161 - gone]
    await stays.__aexit__(None)


async def test_same_service_id_at_another_agent_is_deregistered_independently(link):
    elsewhere = HostTransport(MemoryAgent())
    elsewhere.agent_address = "127.0.0.2:8500"
    async with link.client.services.registered("shop"):
        await (await start(elsewhere)).__aexit__(None)
        assert await ports(elsewhere) == []


async def test_without_a_lock_directory_an_exiting_worker_deregisters_and_the_other_reregisters(
    link, tmp_path, monkeypatch
):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    old, new = await start(link), await start(link)
    await old.__aexit__(None)
    assert await ports(link) == []
    await asyncio.sleep(6)
    assert await ports(link) == [80]
    await new.__aexit__(None)
