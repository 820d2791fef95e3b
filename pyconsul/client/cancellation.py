"""Lets a cleanup finish although its task is cancelled: once, as by asyncio, or at every await, as by AnyIO."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Any

from pyconsul.client.requests import CLEANUP_S, Requests
from pyconsul.client.threads import ThreadTransport

if TYPE_CHECKING:
    import asyncio

_cleanups: set[asyncio.Task[None]] = set()


async def shielded(requests: Requests, cleanup: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Runs ``cleanup``. A cancellation is raised when that has ended, and interrupts it only after ``CLEANUP_S``."""
    if isinstance(requests.transport, ThreadTransport) or (current := _current_task()) is None or current in _cleanups:
        return await cleanup()
    import asyncio  # takes long to import, and blocking programs never get here

    task = asyncio.create_task(cleanup())
    _cleanups.add(task)
    task.add_done_callback(_cleanups.discard)
    try:
        await asyncio.wait([task])
    except asyncio.CancelledError:

        def interrupt() -> None:
            if task.cancel():
                task.get_loop().call_soon(interrupt)  # also its ``finally`` clauses

        timer = task.get_loop().call_later(CLEANUP_S, interrupt)
        try:
            await outlast([task])
        finally:
            timer.cancel()
            if task.done() and (error := "it was interrupted" if task.cancelled() else task.exception()):
                requests.warn([f"The cleanup of a cancelled task is left to a TTL: {error}"])
        raise
    return task.result()


async def outlast(futures: Collection[asyncio.Future[Any]]) -> None:
    """Waits until all are done. A cancellation is raised only then."""
    import asyncio

    cancellation = None
    while pending := [future for future in futures if not future.done()]:
        try:
            with anyio_shield():
                await asyncio.wait(pending)
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation is not None:
        raise cancellation


def anyio_shield() -> AbstractContextManager[object]:
    """Without it, AnyIO cancels a waiting task in every turn of the event loop, which takes a whole core."""
    anyio = sys.modules.get("anyio")
    shield: AbstractContextManager[object] = anyio.CancelScope(shield=True) if anyio else nullcontext()
    return shield


def _current_task() -> object:
    """None without a running event loop, as in a forked child."""
    import asyncio

    try:
        return asyncio.current_task()
    except RuntimeError:
        return None
