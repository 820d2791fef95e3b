"""Lets a cleanup finish although its task is cancelled, which asyncio signals once and AnyIO at every await."""

import math
import sys
from collections.abc import Callable, Collection, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import Any
lazy import asyncio

from pyconsul.client.requests import CLEANUP_S, Requests
from pyconsul.client.threads import ThreadTransport


async def shielded(requests: Requests, step: Callable[[], Coroutine[Any, Any, object]]) -> None:
    """Runs a cleanup step, shielded from the cancellation of the calling task.

    After a cancellation, the step gets ``CLEANUP_S`` seconds to finish, and then the cancellation is raised. The step
    must be idempotent: it is restarted if its own task is cancelled, as all tasks are when ``asyncio.run`` ends.
    """
    if isinstance(requests.transport, ThreadTransport) or (loop := _running_loop()) is None:
        await step()
        return
    task, cancellation, deadline = loop.create_task(step()), None, math.inf
    while (not task.done() or task.cancelled()) and (left_s := deadline - loop.time()) > 0:
        if task.cancelled():
            task = loop.create_task(step())
        try:
            with anyio_shield() if cancellation else nullcontext():
                if (await asyncio.wait([task], timeout=left_s if cancellation else None))[1]:
                    break
        except asyncio.CancelledError as error:
            cancellation, deadline = error, min(deadline, loop.time() + CLEANUP_S)
    if cancellation is None:
        task.result()
        return
    task.cancel()
    try:
        await outlast([task])
    finally:
        if task.done() and (failure := f"it took over {CLEANUP_S:g} s" if task.cancelled() else task.exception()):
            requests.warn([f"The cleanup of a cancelled task is left to a TTL: {failure}"])
    raise cancellation


async def outlast(futures: Collection[asyncio.Future[Any]]) -> None:
    """Waits until all futures are done, and postpones any cancellation of the calling task until then."""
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
    """Returns a context manager that shields from AnyIO's cancellation, or does nothing if AnyIO is not imported.

    Without a shield, AnyIO cancels a waiting task in every turn of the event loop, which takes a whole CPU core.
    """
    anyio = sys.modules.get("anyio")
    shield: AbstractContextManager[object] = anyio.CancelScope(shield=True) if anyio else nullcontext()
    return shield


def _running_loop() -> asyncio.AbstractEventLoop | None:
    """Returns the running event loop, or None if there is none, as in a forked child."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
