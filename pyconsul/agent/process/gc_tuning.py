"""Keeps Python's garbage collector from blocking the event loop.

A full collection visits every container in memory, which takes 100 ms with 10,000 connections. So after a slow one, the
survivors are frozen (``gc.freeze``) and never visited again. Reference counting still frees them, but reference cycles
among them would leak. So nothing that ends, such as a connection or a task, may leave a cycle behind
(tests/process/churn/test_cycles.py). Such cycles cannot be collected later: Python unfreezes all objects or none, and
does not divide a collection into steps.

Python starts a collection when the number of containers has grown. While new connections replace old ones, that number
does not grow, and the next collection would find all new objects at once. So collections also start on a timer, unless
the event loop is idle.
"""

import asyncio
import gc
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

PASS_SECONDS_MAX = 0.01
INTERVAL_SECONDS = 0.1
YOUNG, FULL = 1, 2
"""Generations: a collection of ``YOUNG`` leaves its survivors to the next ``FULL`` one."""


class GcPacer:
    """A callback for ``gc.callbacks`` that times collections, and freezes the survivors of a slow full collection.

    It measures ``cpu_time``, so that waiting for a processor does not make a collection count as slow.
    """

    def __init__(
        self, cpu_time: Callable[[], float] = time.thread_time, freeze: Callable[[], None] = gc.freeze
    ) -> None:
        self._cpu_time = cpu_time
        self._freeze = freeze
        self._began = self._next_collection = 0.0
        self._young_seconds = 0.0
        """The time spent in young collections since the last full one. It estimates how much their survivors will add
        to the next full collection.
        """

    def __call__(self, phase: str, info: Mapping[str, Any]) -> None:
        generation = info["generation"]
        if generation < YOUNG:
            return
        if phase == "start":
            self._began = self._cpu_time()
            return
        seconds = self._cpu_time() - self._began
        if generation == YOUNG:
            self._young_seconds += seconds
            return
        self._young_seconds = 0.0
        if seconds > PASS_SECONDS_MAX:
            self._freeze()

    @property
    def due(self) -> int:
        """The generation to collect next."""
        return FULL if self._young_seconds > PASS_SECONDS_MAX / 2 else YOUNG

    def tick(self) -> None:
        """Collects garbage at most once in ``INTERVAL_SECONDS``. Call it often while the event loop has work.

        It does nothing while the collector is disabled, as during the agent's start.
        """
        if gc.isenabled() and (now := time.monotonic()) >= self._next_collection:
            self._next_collection = now + INTERVAL_SECONDS
            gc.collect(self.due)


def create_task(loop: asyncio.AbstractEventLoop, work: Any, /, **options: Any) -> asyncio.Task[Any]:
    """Creates a task that drops its CancelledError when it has been cancelled. It is the event loop's task factory.

    A cancelled task keeps that exception, with all its frames, until its result is retrieved. This is a reference cycle
    whenever one of the frames refers to the task's owner.
    """
    task = asyncio.Task(work, loop=loop, **options)
    task.add_done_callback(_drop_cancellation)
    return task


def _drop_cancellation(task: asyncio.Task[Any]) -> None:
    if task.cancelled():
        with suppress(asyncio.CancelledError):
            task.result()


def tune_gc(pacer: GcPacer) -> None:
    """Freezes all current objects, enables the garbage collector, and installs the pacer.

    Call it once everything is loaded. Until then, the collector may be disabled.
    """
    gc.freeze()
    gc.enable()
    gc.callbacks.append(pacer)
