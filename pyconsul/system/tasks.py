"""Tasks that run beside their owner and end with it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from pyconsul.errors import PyconsulError
from pyconsul.system.log import pairs

Item = TypeVar("Item")


async def in_steps(items: Iterable[Item], size: int = 200) -> AsyncIterator[Item]:
    """The items, with a chance for all others after each ``size`` of them: long work must not block the event loop."""
    for number, item in enumerate(items, 1):
        yield item
        if number % size == 0:
            await asyncio.sleep(0)


@contextmanager
def errors_logged(logger: logging.Logger, text: str) -> Iterator[None]:
    """For one turn of a loop, or one of its items: an error is logged with ``text``, and the loop goes on."""
    try:
        yield
    except (PyconsulError, OSError) as error:
        logger.error(text, extra=pairs(error=error))
    except Exception:  # not foreseen, so the log shows where
        logger.exception(text)


class Tasks:
    """The background tasks of one owner.

    ``on_failure`` is called with an exception that ends a task. Without it, the event loop logs the exception.
    """

    __slots__ = ("_on_failure", "_running")

    def __init__(self, on_failure: Callable[[BaseException], None] | None = None) -> None:
        self._on_failure = on_failure
        self._running: set[asyncio.Task[None]] = set()  # the event loop does not keep its tasks alive

    def __len__(self) -> int:
        return len(self._running)

    def start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._running.add(task)
        task.add_done_callback(self._ended)
        return task

    async def stop(self) -> None:
        """Cancels all tasks and waits until they have ended. If one of them is the caller, it goes on."""
        others = self._running - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if self._on_failure is not None and not task.cancelled() and (error := task.exception()) is not None:
            self._on_failure(error)
