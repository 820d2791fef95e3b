"""What an agent with thousands of services does in steps, and what it leaves out."""

import asyncio
import logging
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.local.cluster import DirectCatalog
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.saved import SavedReport
from pyconsul.local.services import LocalServices
from pyconsul.local.state import LocalState
from pyconsul.model.catalog import CRITICAL, PASSING, Node, Service
from pyconsul.storage.files import Files
from pyconsul.system.clock import SystemClock
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.lone_server import LoneMember
from tests.support.seeds import seeded_random

MANY = 1000
NODE = Node("", "here", "127.0.0.1", "dc1")


def local(files=None):
    backend, random = LocalBackend(), seeded_random(1)
    logger = logging.getLogger("agent")
    state = LocalState(NODE.node, random)
    return LocalServices(
        state, DirectCatalog(backend.consensus), LoneMember(), lambda: NODE, SystemClock(), random, logger, files, False
    )


def many(count=MANY, **check):
    names = [f"web{number}" for number in range(count)]
    return [
        (
            Service(node=NODE.node, id=name, service=name),
            [CheckDefinition(check_id=name, name=name, service_id=name, **check)],
        )
        for name in names
    ]


@asynccontextmanager
async def turns() -> AsyncIterator[list[int]]:
    """For each iteration of the event loop meanwhile: how many tasks were created in it."""
    loop, seen = asyncio.get_running_loop(), [0]

    def counted_task(loop, coroutine, **options):
        seen[-1] += 1
        return asyncio.Task(coroutine, loop=loop, **options)

    async def other():
        while True:
            seen.append(0)
            await asyncio.sleep(0)

    task = asyncio.create_task(other())
    loop.set_task_factory(counted_task)
    yield seen
    task.cancel()
    loop.set_task_factory(None)


async def test_configuring_and_syncing_many_services_yields_to_the_event_loop():
    here = local()
    async with turns() as configuring:
        await here.configure(many(ttl_ns=10 * SECOND), [])
    async with turns() as comparing:
        await here.sync.sync_full()
    assert len(configuring) > 10 and len(comparing) > 10


async def test_many_checks_are_started_in_batches_over_several_loop_iterations():
    here, never = local(), 10**9 * SECOND
    await here.configure(many(tcp="127.0.0.1:1", interval_ns=never), [])
    async with turns() as new, asyncio.timeout(60):
        here.start()
        while sum(new) < MANY:
            await asyncio.sleep(0)
        await here.configure(many(tcp="127.0.0.1:1", interval_ns=2 * never), [])
    await here.stop()
    assert sum(new) >= 2 * MANY and max(new) < MANY / 2


async def test_reload_touches_only_the_files_of_added_or_removed_services(tmp_path, monkeypatch):
    files, removed = LocalFiles(tmp_path), []
    here = local(files)
    await here.configure(many(3, ttl_ns=SECOND), [])
    for kind in ("service", "check"):
        monkeypatch.setattr(files, f"remove_{kind}", removed.append)
    await here.configure(many(4, ttl_ns=SECOND)[1:], [])
    assert sorted(removed) == ["web0", "web0", "web3", "web3"]


async def test_sets_of_unsynced_services_and_checks_release_their_memory_after_a_large_sync():
    here = local()
    await here.configure(many(ttl_ns=SECOND), [])
    assert await here.sync.sync_full()
    assert {sys.getsizeof(each) for each in (here.state.dirty_services, here.state.dirty_checks)} == {
        sys.getsizeof(set())
    }


@pytest.mark.storage
@pytest.mark.parametrize(
    ("status", "output", "waits"),
    [(PASSING, "good", False), (PASSING, "fine", True), (CRITICAL, "good", True), (PASSING, "", True)],
)
def test_only_a_changed_ttl_update_waits_for_the_disk(tmp_path, monkeypatch, status, output, waits):
    files, synced = LocalFiles(tmp_path), []
    files.save_report(SavedReport("c", PASSING, "good", 1_800_000_000.125))
    monkeypatch.setattr(Files, "sync", lambda _, handle: synced.append(handle))
    files.save_report(SavedReport("c", status, output, 1_800_000_009.5))
    assert bool(synced) is waits
    assert LocalFiles(tmp_path).load_reports() == {"c": SavedReport("c", status, output, 1_800_000_010.0)}
