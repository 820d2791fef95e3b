"""An unexpected exception ends neither anti-entropy nor a check, and leaves no blocking query without a response."""

import asyncio
import logging
from unittest.mock import AsyncMock, Mock

import pytest

from pyconsul.api.state_query import RunningQuery
from pyconsul.local.check_runner import CheckRunner, StatusThreshold
from pyconsul.local.state import LocalState
from pyconsul.model.catalog import PASSING
from pyconsul.system.retry import RetryPolicy
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent
from tests.support.faults import raise_once


@pytest.fixture(autouse=True)
def _without_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.system.tasks.RESTART", RetryPolicy(0.0))


async def test_anti_entropy_is_restarted_after_an_unexpected_exception(monkeypatch: pytest.MonkeyPatch) -> None:
    local, rounds = LocalBackend().local, asyncio.Queue[None]()
    monkeypatch.setattr(local, "catch_up", lambda: rounds.put(None))
    raise_once(monkeypatch, LocalState, "next_deadline")
    local.start()
    for _ in range(2):
        await asyncio.wait_for(rounds.get(), 30)
    await local.stop()


async def test_check_is_restarted_after_an_unexpected_exception(monkeypatch: pytest.MonkeyPatch) -> None:
    reported, probe = asyncio.Event(), Mock(run=AsyncMock(return_value=(PASSING, "")))
    runner = CheckRunner(
        AsyncMock(side_effect=lambda *_: reported.set()), Mock(uniform=min), logging.getLogger("test"), {"tcp": probe}
    )
    monkeypatch.setattr(StatusThreshold, "__init__", lambda *_: None)
    monkeypatch.setattr(StatusThreshold, "update", Mock(side_effect=[MemoryError, PASSING]))
    runner.follow("web", Mock(kind="tcp", aliases_here=False, interval_ns=0, timeout_ns=1))
    await asyncio.wait_for(reported.wait(), 30)
    await runner.close()
    assert probe.run.await_count == 2


@pytest.mark.parametrize("method", ["has_changed", "respond"])
async def test_blocking_query_returns_500_after_an_unexpected_exception(
    monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    api = MemoryAgent()
    await api.ask("PUT", "/v1/kv/a")
    [entry] = await api.ask("GET", "/v1/kv/a")
    blocked = asyncio.ensure_future(api.respond("GET", f"/v1/kv/a?index={entry['ModifyIndex']}"))
    await asyncio.sleep(0)
    raise_once(monkeypatch, RunningQuery, method)
    await api.ask("PUT", "/v1/kv/a", "new")
    assert (await asyncio.wait_for(blocked, 30)).status == 500
