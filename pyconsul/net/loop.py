"""Which event loop runs agents: uvloop, where it exists."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any


def loop_factory() -> type[asyncio.AbstractEventLoop] | None:
    """For ``asyncio.Runner``; None stands for the default."""
    try:
        import uvloop
    except ImportError:  # there is none for Windows
        return None

    return uvloop.Loop


def run_own_loop(main: Callable[[], Coroutine[Any, Any, None]], started: Future[Any]) -> None:
    """Runs ``main`` on a new event loop, for a thread. An exception before ``started`` is resolved goes to that."""
    try:
        with asyncio.Runner(loop_factory=loop_factory()) as runner:
            runner.run(main())
    except BaseException as error:
        if started.done():
            raise
        started.set_exception(error)
