"""Serializes IO on small files with several writers, such as persisted services or the gossip keyring."""

import asyncio
from collections.abc import Callable

from pyconsul.system.work_thread import WorkThread

FILE_QUEUE = WorkThread("small_files")


async def run_in_file_queue[T](work: Callable[[], T]) -> T:
    """Runs ``work`` in a single worker thread, in FIFO order, so that the last write of a file wins.

    Returns the result of ``work``. The work completes even if the caller is cancelled, as when a client disconnects.
    """
    return await asyncio.shield(FILE_QUEUE.run(work))
