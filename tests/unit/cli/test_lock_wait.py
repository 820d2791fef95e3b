"""How ``pyconsul lock`` waits for a lock that somebody else holds."""

import asyncio
import queue
from types import SimpleNamespace

import pytest

from pyconsul import Answer
from pyconsul_cli.commands import lock as command
from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport


@pytest.mark.virtual_time
@pytest.mark.parametrize("limit", [1, 2], ids=["lock", "semaphore"])
@pytest.mark.consensus
async def test_waiting_lock_command_acquires_after_an_outage_within_its_blocking_query(monkeypatch, limit):
    link = MemoryTransport(MemoryAgent())
    monkeypatch.setattr(command.threads, "ThreadTransport", lambda _: link)
    flags = SimpleNamespace(string=lambda _: "", integer=lambda _: 0, boolean=lambda _: False)
    context = SimpleNamespace(args=["a", "true"], flags=flags, client=None)
    *holders, standby = (command._set_up(context, limit, queue.SimpleQueue())._twin for _ in range(limit + 1))
    for holder in holders:
        await holder.acquire()
    waiting = asyncio.create_task(standby.acquire())
    await asyncio.sleep(1)
    link.fault = Answer(500, {}, b"No cluster leader")
    await asyncio.sleep(15)
    link.fault = None
    assert await waiting
