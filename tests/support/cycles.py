"""Checks that closed connections leave no reference cycles, which would leak once they are frozen."""

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from types import ModuleType

from pyconsul.net.listener import Listener

ITERATIONS = 50
"""For cancelled tasks and queued work to end."""


def _reachable(roots: Iterable[object]) -> set[tuple[int, type]]:
    """The IDs and types of what these objects refer to, except through classes and modules."""
    found: set[tuple[int, type]] = set()
    waiting = list(roots)
    while waiting:
        each = waiting.pop()
        is_global = isinstance(each, type | ModuleType) or (type(each) is dict and "__builtins__" in each)
        if not is_global and (id(each), type(each)) not in found:
            found.add((id(each), type(each)))
            waiting += gc.get_referents(each)
    return found


@asynccontextmanager
async def freed_without_collector(listener: Listener) -> AsyncIterator[None]:
    """The body closes all connections of ``listener``. Nothing of the server side may be left as garbage.

    Other garbage does not count: threads of earlier tests may end at any time.
    """
    accepted = [weakref.ref(each) for each in listener.accepted]
    assert accepted
    gc.collect()
    gc.disable()
    own = _reachable(listener.accepted)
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
        kinds = {type(each) for each in gc.garbage if (id(each), type(each)) in own}
        left = {kind.__qualname__ for kind in kinds if kind.__module__.startswith("pyconsul.")}
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
    assert not left, left
    assert is_freed
