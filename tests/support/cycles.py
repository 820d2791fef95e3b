"""Checks that closed connections leave no reference cycles, which would leak once they are frozen."""

from __future__ import annotations

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from pyconsul.net.listener import Listener

ITERATIONS = 50
"""For cancelled tasks and queued work to end."""


@asynccontextmanager
async def freed_without_collector(listener: Listener) -> AsyncIterator[None]:
    """The body closes all connections of ``listener``. Nothing of the server side may be left as garbage."""
    accepted = [weakref.ref(each) for each in listener.accepted]
    assert accepted
    gc.collect()
    gc.disable()
    try:
        yield
        async with asyncio.timeout(30):
            while listener.accepted:
                await asyncio.sleep(0.001)
        for _ in range(ITERATIONS):
            await asyncio.sleep(0)
        is_freed = not any(each() for each in accepted)
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        left = {type(each).__qualname__ for each in gc.garbage if type(each).__module__.startswith("pyconsul.")}
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
    assert not left, left
    assert is_freed
