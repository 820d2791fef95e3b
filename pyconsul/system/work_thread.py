"""Threads for work that would block the event loop.

Each kind of work that can pile up has its own threads, so that it delays no other kind. All servers in a process share
these threads.
"""

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from time import monotonic

from pyconsul.system.limits import limit_reached

WAIT_SECONDS = 5.0
"""Work that waits this long for a thread is logged."""
SHARED_THREADS = 64


class ThreadPool(ThreadPoolExecutor):
    """A thread pool that logs a warning when work waits long for a free thread.

    It warns when such a wait ends, and when new work arrives while all threads have long been busy.
    """

    def __init__(self, name: str, size: int = 1) -> None:
        super().__init__(size, name)
        self._name, self._size = name, size
        self._running: dict[object, float] = {}
        """The start time of each job that is currently running."""

    def submit[**Arguments, T](
        self, work: Callable[Arguments, T], /, *arguments: Arguments.args, **named: Arguments.kwargs
    ) -> Future[T]:
        submitted = monotonic()
        if len(starts := self._running.copy().values()) >= self._size:
            self._waited(submitted - max(starts))

        def run() -> T:
            job = object()
            started = self._running[job] = monotonic()
            self._waited(started - submitted)
            try:
                return work(*arguments, **named)
            finally:
                del self._running[job]

        return super().submit(run)

    def _waited(self, seconds: float) -> None:
        if seconds >= WAIT_SECONDS:
            limit_reached(f"threads.{self._name}", self._size, "work of this kind waits")


def use_shared_threads() -> None:
    """Gives the running loop a larger default executor. Python's own has only four threads more than there are
    cores.
    """
    asyncio.get_running_loop().set_default_executor(ThreadPool("shared", SHARED_THREADS))


class WorkThread:
    """A pool of ``size`` threads dedicated to one kind of work. They start on first use, even in a forked child."""

    def __init__(self, name: str, size: int = 1) -> None:
        self._name, self._size = name, size
        self._new_executor()
        if hasattr(os, "register_at_fork"):  # not on Windows
            os.register_at_fork(after_in_child=self._new_executor)

    def _new_executor(self) -> None:
        """Creates the thread pool, at first and again after a fork.

        A forked child does not have its parent's threads, but the inherited pool would wait for them.
        """
        self._executor = ThreadPool(self._name, self._size)

    def submit[*Values, T](self, work: Callable[[*Values], T], *arguments: *Values) -> Future[T]:
        """Queues ``work`` and returns a ``concurrent.futures.Future``, for callers outside the event loop."""
        return self._executor.submit(work, *arguments)

    async def run[*Values, T](self, work: Callable[[*Values], T], *arguments: *Values) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, work, *arguments)

    async def clean_up(self, work: Callable[[], object]) -> None:
        """Runs ``work`` even if the caller is cancelled while it waits for a thread; ``run`` would then drop it."""
        await asyncio.shield(asyncio.get_running_loop().run_in_executor(self._executor, work))
