"""Runs the in-memory server in its own thread, for synchronous tests and clients."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import NamedTuple

from pyconsul.api.app import App
from pyconsul.api.context import Api
from pyconsul.net.http.server import HttpServer
from pyconsul.net.loop import loop_factory
from pyconsul.testing.config import Settings
from pyconsul.testing.local_backend import LocalBackend, LocalServer, local_server

DEADLINE_S = 30.0


class Running(NamedTuple):
    """``address``: ``host:port``. Everything else may be touched on ``loop`` only."""

    address: str
    loop: asyncio.AbstractEventLoop
    backend: LocalBackend
    http: HttpServer


@contextmanager
def running_in_thread(
    settings: Settings | None = None,
    make: Callable[[], LocalBackend] = LocalBackend,
    prepare: Callable[[LocalServer], None] = lambda http: None,
    serve: Callable[[Api], App] = App,
) -> Iterator[Running]:
    """A server that ends with the block. ``make``, ``serve`` and ``prepare`` are called on its event loop before it
    listens.

    Raises what kept it from starting, and TimeoutError when that takes too long.
    """
    started: Future[tuple[Running, asyncio.Event]] = Future()

    async def run_server() -> None:
        backend = make()
        http = await local_server(settings, backend, serve)
        prepare(http)
        backend.local.start()
        [(host, port)] = await http.start(["127.0.0.1"], 0)
        stop = asyncio.Event()
        started.set_result((Running(f"{host}:{port}", asyncio.get_running_loop(), backend, http), stop))
        await stop.wait()
        await http.close(grace_s=0)
        await backend.local.stop()

    def run() -> None:
        try:
            with asyncio.Runner(loop_factory=loop_factory()) as runner:
                runner.run(run_server())
        except BaseException as error:
            if started.done():
                raise
            started.set_exception(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    running, stop = started.result(DEADLINE_S)
    try:
        yield running
    finally:
        running.loop.call_soon_threadsafe(stop.set)
        thread.join(DEADLINE_S)
        assert not thread.is_alive(), "the server did not stop"


@contextmanager
def running_local_server(
    settings: Settings | None = None, make: Callable[[], LocalBackend] = LocalBackend
) -> Iterator[str]:
    """``host:port`` of a server that ends with the block."""
    with running_in_thread(settings, make) as running:
        yield running.address
