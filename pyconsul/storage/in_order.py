"""Work on small files that may be written from several places, such as the stored services or the gossip keys."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar

from pyconsul.system.work_thread import WorkThread

Result = TypeVar("Result")

_thread = WorkThread("small files")


async def in_order(work: Callable[[], Result]) -> Result:
    """Runs ``work`` in a thread, after all that was given here before. So the last change of a file stays.

    It is done even if the caller is cancelled, because a client has hung up.
    """
    return await asyncio.shield(_thread.run(work))
