"""Work of one kind has one thread."""

import threading

from pyconsul.system import work_thread
from pyconsul.system.work_thread import ThreadPool

DEADLINE_S = 20


def test_thread_pool_logs_that_its_thread_limit_is_reached_if_queued_work_waits_too_long(
    reached_limits, monkeypatch
) -> None:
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
