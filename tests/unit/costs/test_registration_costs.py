"""What a registration asks of the disk and of the catalog stays at its budget (docs/design/testing.md).

The counts are exact. A lower one fails too: it is either a gain to record, or a sync that a guarantee needs.
"""

import asyncio
from collections import Counter
from functools import partial

import pytest

from pyconsul.local import file_writer, persistence
from pyconsul.model.catalog import PASSING
from pyconsul.storage.files import Files
from tests.unit.local.harness import AgentOnDisk, service, ttl

pytestmark = [pytest.mark.storage, pytest.mark.virtual_time]

BUDGETS = {
    "register": {"sync": 2, "sync_dir": 3, "rename": 2, "catalog write": 1},
    "register again": {"sync": 2, "sync_dir": 2, "rename": 2},
    "pass": {"sync": 1, "sync_dir": 1, "rename": 1, "catalog write": 1},
    "pass again": {},
    "deregister": {"sync_dir": 3, "remove": 4, "catalog write": 1},
}
"""For a service with a TTL check. No step wakes the agent's background task, which would sync a second time."""


@pytest.mark.parametrize("slow_sync_seconds", [float("inf"), 0.0], ids=["fast disk", "slow disk"])
async def test_the_disk_operations_and_catalog_writes_of_a_registration_match_its_budget(
    tmp_path, monkeypatch, slow_sync_seconds
):
    monkeypatch.setattr(persistence, "SLOW_SYNC_SECONDS", slow_sync_seconds)
    monkeypatch.setattr(file_writer, "PATIENCE_SECONDS", 60.0)
    agent, steps = AgentOnDisk(tmp_path), []
    await agent.start()
    await agent.register("other")
    here = agent.here

    def count(owner, name, step):
        real = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *arguments: steps.append(step) or real(*arguments))

    for name in ("sync", "sync_dir", "rename", "remove"):
        count(Files, name, name)
    count(agent.catalog, "write", "catalog write")
    count(here, "catch_up", "background")
    here.start()
    try:
        await asyncio.sleep(1)
        register = partial(here.register_service, service(), [ttl(seconds=600)])
        update = partial(here.update_ttl, "c", PASSING, "")
        costs = {}
        for name, request in zip(
            BUDGETS, [register, register, update, update, partial(here.deregister_service, "web")], strict=True
        ):
            steps.clear()
            await request()
            await here.writer.flush()
            await asyncio.sleep(0.1)
            costs[name] = dict(Counter(steps))
    finally:
        await here.stop()
    assert costs == BUDGETS, "if that is intended, edit BUDGETS in this file"
