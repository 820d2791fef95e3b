"""Threads for work that would block the event loop. Each kind of work has one, however many servers a process runs."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TypeVar

Result = TypeVar("Result")


class WorkThread:
    """An executor with a single thread, which starts on first use, also in a forked process."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._new_executor()
        if hasattr(os, "register_at_fork"):  # not on Windows
            os.register_at_fork(after_in_child=self._new_executor)

    def _new_executor(self) -> None:
        """A forked process does not have the threads of its parent, but the executor would wait for them."""
        self._executor = ThreadPoolExecutor(1, self._name)

    def submit(self, work: Callable[[], Result]) -> Future[Result]:
        return self._executor.submit(work)

    async def run(self, work: Callable[[], Result]) -> Result:
        return await asyncio.wrap_future(self.submit(work))
