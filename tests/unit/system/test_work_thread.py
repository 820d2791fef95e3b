"""Work of one kind has one thread, in forked processes, too."""

from __future__ import annotations

import asyncio
import multiprocessing
import sys
import threading

import pytest

from pyconsul.system import work_thread
from pyconsul.system.work_thread import ThreadPool, WorkThread

DEADLINE_S = 20


def use(thread: WorkThread) -> None:
    async def run() -> int:
        async with asyncio.timeout(DEADLINE_S):
            return await thread.run(abs, -7)

    assert asyncio.run(run()) == 7


def test_work_that_waits_for_a_stuck_pool_is_logged_while_it_is_stuck(reached_limits, monkeypatch) -> None:
    now, running, release = [0.0], threading.Barrier(3), threading.Event()
    monkeypatch.setattr(work_thread, "monotonic", lambda: now[0])
    with ThreadPool("test", 2) as pool:
        try:
            for _ in range(2):
                pool.submit(lambda: (running.wait(), release.wait()))
            running.wait(DEADLINE_S)
            pool.submit(int)
            assert reached_limits() == []
            now[0] += work_thread.WAIT_SECONDS
            pool.submit(int)
            assert [(each["limit"], each["max"]) for each in reached_limits()] == [("threads.test", 2)]
        finally:
            release.set()


@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not fork")
@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # Python 3.12 and later advise against it
def test_a_forked_process_has_a_thread_of_its_own() -> None:
    thread = WorkThread("test")
    use(thread)
    child = multiprocessing.get_context("fork").Process(target=use, args=(thread,))
    child.start()
    child.join()
    assert child.exitcode == 0
    use(thread)
