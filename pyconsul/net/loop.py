"""Selects the event loop for agents: uvloop if it is installed, and otherwise asyncio's own."""

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any


def loop_factory() -> type[asyncio.AbstractEventLoop] | None:
    """Returns uvloop's loop class for ``asyncio.Runner``, or None for the default loop if uvloop is missing."""
    try:
        import uvloop
    except ImportError:  # uvloop is not available on Windows.
        return None

    return uvloop.Loop


def run_own_loop(main: Callable[[], Coroutine[Any, Any, None]], started: Future[Any]) -> None:
    """Runs ``main`` on a new event loop, as the body of a background thread.

    An exception raised while the future ``started`` is still pending is set on that future instead of propagating.
    """
    try:
        with asyncio.Runner(loop_factory=loop_factory()) as runner:
            runner.run(main())
    except BaseException as error:
        if started.done():
            raise
        started.set_exception(error)
