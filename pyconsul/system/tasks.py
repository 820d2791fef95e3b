"""Background tasks that are cancelled with their owner."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from pyconsul.errors import InvariantError, PyconsulError
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

NamedWork = tuple[str, Callable[[], Awaitable[None]]]
"""The name and the async function of a background task, as ``Tasks.supervise`` takes them."""

RESTART = RetryPolicy(1.0, 60.0)
"""The backoff of a supervised task that keeps failing."""


async def poll_until(condition: Callable[[], bool], seconds_max: float, clock: Clock, pause_seconds: float) -> bool:
    """Waits until the condition holds. Returns False if it has not within ``seconds_max``."""
    deadline = clock.monotonic() + seconds_max
    while not condition():
        if clock.monotonic() >= deadline:
            return False
        await asyncio.sleep(pause_seconds)
    return True


async def is_set_within(event: asyncio.Event, seconds_max: float) -> bool:
    """Waits until the event is set. Returns False if it is not within ``seconds_max``."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds_max):
            await event.wait()
    return event.is_set()


@contextmanager
def errors_logged(logger: logging.Logger, text: str) -> Iterator[None]:
    """Suppresses any exception in the block and logs it with ``text``, so that a loop survives a failed iteration."""
    try:
        yield
    except (PyconsulError, OSError) as error:
        logger.error(text, extra=pairs(error=error))
    except Exception:  # unexpected, so log the traceback
        logger.exception(text)


async def _supervised(name: str, work: Callable[[], Awaitable[None]], logger: logging.Logger) -> None:
    loop, failures = asyncio.get_running_loop(), 0
    while True:
        began = loop.time()
        try:
            return await work()
        except InvariantError:
            raise
        except Exception:
            failures = 1 if loop.time() - began > RESTART.max_seconds else failures + 1
            pause = round(RESTART.delay(failures), 3)
            logger.exception("a background task failed, and is restarted", extra=pairs(task=name, after=f"{pause:g}s"))
        await asyncio.sleep(pause)


class Tasks:
    """A group of background tasks that one object owns and cancels together.

    ``on_failure`` is called with any exception that ends a task. It should stop the owner or, if the owner can carry on
    without the task, just log the exception (see ``reported_as`` in system/failures.py).
    """

    __slots__ = ("_on_failure", "_running")

    def __init__(self, on_failure: Callable[[BaseException], None]) -> None:
        self._on_failure = on_failure
        self._running: set[asyncio.Task[None]] = set()  # the event loop has only weak references to tasks

    def __len__(self) -> int:
        return len(self._running)

    def start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._running.add(task)
        task.add_done_callback(self._on_done)
        return task

    def supervise(self, name: str, work: Callable[[], Awaitable[None]], logger: logging.Logger) -> asyncio.Task[None]:
        """Starts a task that runs ``work()``. If that raises, the task logs the exception and retries with backoff.

        An InvariantError ends the task instead, and is passed to ``on_failure``.
        """
        return self.start(_supervised(name, work, logger))

    def cancel(self) -> None:
        """Cancels all tasks without waiting for them."""
        for task in self._running:
            task.cancel()

    async def stop(self) -> None:
        """Cancels all tasks and waits for them. The calling task, if it is one of them, is not cancelled."""
        others = self._running - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._on_failure(error)
