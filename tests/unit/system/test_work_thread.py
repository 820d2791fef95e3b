"""Work of one kind has one thread, in forked processes, too."""

from __future__ import annotations

import multiprocessing
import sys

import pytest

from pyconsul.system.work_thread import WorkThread

DEADLINE_S = 20


def use(thread: WorkThread) -> None:
    assert thread.submit(lambda: 7).result(DEADLINE_S) == 7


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
