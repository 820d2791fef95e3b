"""Background tasks: they end with their owner, and none fails unheard."""

import asyncio
import logging
from unittest.mock import AsyncMock

import pytest

from pyconsul.errors import InvariantError, StorageError
from pyconsul.system.failures import reported_as
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks, errors_logged

pytestmark = pytest.mark.virtual_time


async def test_stop_waits_for_all_tasks() -> None:
    tasks, ended = Tasks(reported_as("a test")), []

    async def work(name: str) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ended.append(name)

    for name in "ab":
        tasks.start(work(name))
    await asyncio.sleep(0)
    assert len(tasks) == 2
    await tasks.stop()
    assert sorted(ended) == ["a", "b"]
    assert len(tasks) == 0


async def test_task_can_stop_its_own_task_group_without_deadlock() -> None:
    tasks = Tasks(reported_as("a test"))
    other = tasks.start(asyncio.sleep(3600))
    await asyncio.wait_for(tasks.start(tasks.stop()), 10)
    assert other.cancelled()


async def test_task_exception_is_reported_but_cancellation_is_not() -> None:
    failures: list[BaseException] = []
    tasks = Tasks(failures.append)
    error = ValueError("broken")

    async def fail() -> None:
        raise error

    tasks.start(fail())
    tasks.start(asyncio.sleep(3600))
    await asyncio.sleep(0)
    await tasks.stop()
    assert failures == [error]


def test_errors_logged_suppresses_errors_and_logs_a_traceback_only_if_unexpected(
    caplog: pytest.LogCaptureFixture,
) -> None:
    for error in (StorageError("disk"), OSError("file"), ValueError("ours")):
        with errors_logged(logging.getLogger("agent"), "failed"):
            raise error
    assert [(record.message, bool(record.exc_info)) for record in caplog.records] == [
        ("failed", False), ("failed", False), ("failed", True),
    ]  # fmt: skip


async def test_a_supervised_task_is_restarted_with_backoff_until_it_returns(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("pyconsul.system.tasks.RESTART", RetryPolicy(0.001, 60.0, jitter=0))
    failures: list[BaseException] = []
    work = AsyncMock(side_effect=[MemoryError(), StorageError("disk"), ValueError(), None])
    await Tasks(failures.append).supervise("job", work, logging.getLogger("agent"))
    assert work.await_count == 4
    assert [vars(record)["pairs"] for record in caplog.records if record.exc_info] == [
        {"task": "job", "after": pause} for pause in ("0.001s", "0.002s", "0.004s")
    ]
    assert not failures


async def test_invariant_error_ends_a_supervised_task_without_a_restart_and_is_reported() -> None:
    failures: list[BaseException] = []
    error = InvariantError("two leaders")
    work = AsyncMock(side_effect=error)
    await asyncio.wait([Tasks(failures.append).supervise("job", work, logging.getLogger("agent"))])
    assert (failures, work.await_count) == ([error], 1)


async def test_stop_ends_a_supervised_task_during_its_backoff() -> None:
    tasks, work = Tasks(print), AsyncMock(side_effect=ValueError)
    task = tasks.supervise("job", work, logging.getLogger("agent"))
    await asyncio.sleep(0)
    await tasks.stop()
    assert task.cancelled()
    assert work.await_count == 1
