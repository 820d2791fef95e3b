"""Changes of small files: one after the other, and none is left out."""

import asyncio
import threading

from pyconsul.storage.file_queue import run_in_file_queue


async def test_queued_file_operations_run_in_order_even_if_a_caller_is_cancelled() -> None:
    done: list[str] = []
    begin = threading.Event()
    calls = [
        asyncio.ensure_future(run_in_file_queue(work))
        for work in (begin.wait, lambda: done.append("first"), lambda: done.append("second"))
    ]
    await asyncio.sleep(0)  # all have begun
    calls[1].cancel()
    begin.set()
    await calls[2]
    assert done == ["first", "second"] and calls[1].cancelled()
