"""One thread in which several server processes live: virtual time, event loops, threads, a network, disks.

A ``Process`` is one life of a server. It has an event loop of its own (``SimLoop``: the parts of asyncio's interface
that the server uses, on virtual time), a clock that may run at another speed than true time, and stands still or dies
when the nemesis wants it. What the server gives to threads runs here too, after a delay, as one step.
"""

import asyncio
import contextlib
import contextvars
import errno
import heapq
import inspect
import itertools
import os
import random
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from concurrent.futures import Executor
from pathlib import Path
from typing import Any

from pyconsul.system.retry import JITTER_SOURCE
from tests.support.memory_files import MemoryFiles


class Violation(AssertionError):
    """A promise did not hold."""


class Crash(BaseException):
    """The simulated process dies here. ``power``: the whole machine, with what was not synced."""

    def __init__(self, power: bool, process: Process | None = None) -> None:
        super().__init__("crash")
        self.power = power
        if process is not None:
            # A task keeps what is raised in it to itself; the runtime looks here after the step.
            process.crashing = power


exception_observers: list[Callable[[BaseException], None]] = []


def note_exception(error: BaseException | None) -> None:
    """Shows the observers an exception that need not end the run. The cleanup of a killed process may raise any."""
    if error is not None and not (_stepping and current_process().dead):
        for observe in exception_observers:
            observe(error)


IO, TIMER, SOON, THREAD = "io", "timer", "soon", "thread"


class SimHandle:
    """What call_soon and call_later return."""

    __slots__ = ("arguments", "callback", "context", "when_s")

    def __init__(
        self,
        callback: Callable[..., Any],
        arguments: tuple[Any, ...],
        context: contextvars.Context | None,
        when_s: float,
    ) -> None:
        self.callback: Callable[..., Any] | None = callback
        self.arguments = arguments
        self.context = context
        self.when_s = when_s

    def cancel(self) -> None:
        self.callback = None

    def cancelled(self) -> bool:
        return self.callback is None

    def when(self) -> float:
        return self.when_s

    def run(self) -> None:
        if self.callback is None:
            return
        if self.context is None:
            self.callback(*self.arguments)
        else:
            self.context.run(self.callback, *self.arguments)


class SimTask(asyncio.Task):  # type: ignore[type-arg]
    """A task whose hash is its number, so that a set of tasks has the same order in each run."""

    def __init__(self, coro: Any, loop: SimLoop) -> None:
        self._number = next(loop.task_numbers)
        super().__init__(coro, loop=loop)

    def __hash__(self) -> int:
        return self._number


class SimLoop(asyncio.AbstractEventLoop):
    """The event loop of one process."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.tasks: dict[asyncio.Task[Any], None] = {}  # a set would have another order in each run
        self.generators: list[AsyncGenerator[Any, Any]] = []
        self.task_numbers = itertools.count()
        self._jobs_until = 0.0

    def time(self) -> float:
        return self.process.monotonic()

    def call_soon(  # type: ignore[override]
        self, callback: Any, *args: Any, context: contextvars.Context | None = None
    ) -> Any:
        handle = SimHandle(callback, args, context, 0.0)
        self.process.runtime.push(self.process.syncing_seconds, SOON, handle.run, self.process)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Any, *args: Any, context: Any = None
    ) -> Any:
        handle = SimHandle(callback, args, context, self.time() + delay)
        self.process.runtime.push(max(0.0, delay) / self.process.rate, TIMER, handle.run, self.process)
        return handle

    def call_at(  # type: ignore[override]
        self, when: float, callback: Any, *args: Any, context: Any = None
    ) -> Any:
        return self.call_later(when - self.time(), callback, *args, context=context)

    def create_future(self) -> asyncio.Future[Any]:
        if self.process.dead:
            raise Crash(False)
        return asyncio.Future(loop=self)

    def create_task(self, coro: Any, **_: Any) -> Any:
        if self.process.dead:
            _end(coro)
            raise Crash(False)
        task: asyncio.Task[Any] = SimTask(coro, self)
        self.tasks[task] = None
        task.add_done_callback(self._task_done)
        return task

    def _task_done(self, task: asyncio.Task[Any]) -> None:
        self.tasks.pop(task, None)
        note_exception(task._exception)  # exception() would mark it as retrieved

    def run_in_executor(  # type: ignore[override]
        self, executor: Executor | None, func: Callable[..., Any], *args: Any
    ) -> Any:
        """One thread for all jobs, in order."""
        process = self.process
        runtime = process.runtime
        future = self.create_future()
        start = max(runtime.now, self._jobs_until)
        self._jobs_until = start + process.disk_delay()

        def job() -> None:
            try:
                result = func(*args)
            except Exception as error:
                note_exception(error)
                self.call_soon(_set_exception, future, error)
            else:
                self.call_soon(_set_result, future, result)

        runtime.push(self._jobs_until - runtime.now, THREAD, job, process)
        return future

    async def create_datagram_endpoint(  # type: ignore[override]
        self, protocol_factory: Any, **options: Any
    ) -> Any:
        return await self.process.sockets.create_datagram_endpoint(protocol_factory, options["sock"])

    async def create_server(self, protocol_factory: Any, *_: Any, **options: Any) -> Any:
        return await self.process.sockets.create_server(protocol_factory, options["sock"])

    async def create_connection(self, protocol_factory: Any, host: Any = None, port: Any = None, **_: Any) -> Any:
        return await self.process.sockets.create_connection(protocol_factory, host, port)

    async def getaddrinfo(self, host: Any, port: Any, **_: Any) -> Any:
        raise Violation(f"{self.process.name} looks up {host!r}, where everybody is called by address")

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return self.process.dead

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if error is not None and not self.process.dead and not isinstance(error, Crash):
            self.process.runtime.failures.append(error)


def _set_result(future: asyncio.Future[Any], result: Any) -> None:
    if not future.done():
        future.set_result(result)


def _set_exception(future: asyncio.Future[Any], error: Exception) -> None:
    if not future.done():
        future.set_exception(error)


class SimFiles(MemoryFiles):
    """The disk of one server. Every operation that changes something is a step before and after which it may die."""

    reserves = True

    def __init__(self) -> None:
        super().__init__()
        self.operations = 0
        self.on_operation: Callable[[str, bool], None] = _no_fault
        self.owner_dead = False
        self._flipped: tuple[Any, int, int] | None = None

    def _step(self, name: str, operation: Callable[[], Any]) -> Any:
        if self.owner_dead:
            raise Crash(False)
        self.operations += 1
        self.on_operation(name, False)
        result = operation()
        self.on_operation(name, True)
        return result

    def create(self, path: Path) -> int:
        return int(self._step("create", lambda: MemoryFiles.create(self, path)))

    def reserve(self, handle: int, offset: int, size: int) -> bool:
        return bool(self._step("reserve", lambda: MemoryFiles.reserve(self, handle, offset, size)))

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        return int(self._step("write", lambda: MemoryFiles.write(self, handle, data, offset)))

    def truncate(self, handle: int, size: int) -> None:
        self._step("truncate", lambda: MemoryFiles.truncate(self, handle, size))

    def sync(self, handle: int) -> None:
        self._step("sync", lambda: MemoryFiles.sync(self, handle))

    def rename(self, old: Path, new: Path) -> None:
        self._step("rename", lambda: MemoryFiles.rename(self, old, new))

    def remove(self, path: Path) -> None:
        self._step("remove", lambda: MemoryFiles.remove(self, path))

    def sync_dir(self, path: Path) -> None:
        self._step("sync_dir", lambda: MemoryFiles.sync_dir(self, path))

    def lose(self, folder: Path) -> None:
        """All files below a folder are gone, as when an operator moves it away."""
        for names in (self._names, self._synced_names):
            for path in [path for path in names if folder in path.parents]:
                del names[path]

    def flip_bit(self, path: Path, number: int) -> None:
        """In what is read until ``flip_back``."""
        file, at = self._find(path), number // 8
        self._flipped = file, at, file.now[at]
        file.now[at] ^= 1 << number % 8

    def flip_back(self) -> None:
        if self._flipped is not None:
            file, at, byte = self._flipped
            file.now[at] = byte
            self._flipped = None

    def close(self, handle: int) -> None:
        # What is left of a process that was killed is cleaned up at any later time, when others may use the disk.
        if not self.owner_dead and handle in self._handles:
            super().close(handle)


def _no_fault(name: str, after: bool) -> None:
    """No faults unless somebody wants them."""


def os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def io_error() -> OSError:
    return os_error(errno.EIO)


class Process:
    """One life of a server: loop, clock, and whether it runs. ``rate``: its seconds per true second; ``owner``: the
    server whose life it is, for the stand-ins; ``sockets``: what it has of the network (sockets.py)."""

    def __init__(self, runtime: Runtime, name: str, rate: float, disk_delay: Callable[[], float], owner: Any) -> None:
        self.runtime = runtime
        self.name = name
        self.rate = rate
        self.disk_delay = disk_delay
        self.owner = owner
        self.sockets: Any = None
        self.loop = SimLoop(self)  # type: ignore[abstract]
        self.dead = False
        self.crashing: bool | None = None
        self.stopped = False
        self.hung: list[Callable[[], None]] | None = None
        """While its disk hangs: the steps of its threads, which wait for it."""
        self.backlog: deque[tuple[str, Callable[[], None]]] = deque()
        self.free_at = 0.0
        self.due: list[tuple[int, str, Callable[[], None]]] = []
        self.first_due: int | None = None
        self.step_seconds = 0.0
        self.syncing_seconds = 0.0
        """How long the syncs of a thread's current step have taken. The event loop hears of it that much later."""
        self.cpu_share = 1.0
        """Of the time. By default, a process is late only because it is busy."""
        self.wall_offset = 0.0
        self.on_crash: Callable[[bool], None] = _ignore_crash
        self._offset = runtime.random.uniform(0, 1000)

    # The server's clock (pyconsul.system.clock.Clock)

    def monotonic(self) -> float:
        return self._offset + self.runtime.now * self.rate

    def wall(self) -> float:
        return 1_700_000_000 + self.wall_offset + self.runtime.now

    def cpu(self) -> float:
        return self.monotonic() * self.cpu_share

    def spawn(self, function: Callable[[], Coroutine[Any, Any, Any]]) -> None:
        """A task of this process, begun in its next turn."""
        self.runtime.push(0.0, IO, lambda: self.loop.create_task(function()), self)

    def stand_still(self) -> None:
        """As after SIGSTOP: nothing runs until ``go_on``."""
        self.stopped = True

    def go_on(self, input_first: bool) -> None:
        """``input_first``: what came in meanwhile is handled before the timers that are due."""
        if not self.stopped or self.dead:
            return
        self.stopped = False
        waiting = list(self.backlog)
        self.backlog.clear()
        if input_first:
            waiting.sort(key=lambda item: item[0] == TIMER)
        for kind, action in waiting:
            self.runtime.push(0.0, kind, action, self)

    def hang_disk(self) -> None:
        """The event loop goes on, but no thread does until ``release_disk``."""
        self.hung = []

    def release_disk(self) -> None:
        waiting, self.hung = self.hung or [], None
        for action in waiting:
            self.runtime.push(0.0, THREAD, action, self)

    def kill(self) -> None:
        """Nothing of it runs any more. The cleanup of its tasks finds an event loop on which nothing can wait."""
        self.dead = True
        self.backlog.clear()
        running = asyncio._get_running_loop()
        asyncio._set_running_loop(self.loop)
        _stepping.append(self)
        for task in list(self.loop.tasks):
            task._log_destroy_pending = False  # type: ignore[attr-defined]
            _end(task.get_coro())
        self.loop.tasks.clear()
        for generator in self.loop.generators:
            with contextlib.suppress(BaseException):
                generator.aclose().send(None)
        self.loop.generators.clear()
        _stepping.pop()
        asyncio._set_running_loop(running)


def _end(coroutine: Any) -> None:
    """Ends a coroutine of a dead process, and those that it was going to await."""
    if inspect.iscoroutine(coroutine) and inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
        for each in filter(asyncio.iscoroutine, inspect.getcoroutinelocals(coroutine).values()):
            _end(each)
    with contextlib.suppress(BaseException):
        while True:  # after ``close``, its cleanup could wait again
            coroutine.throw(Crash(False))


def _ignore_crash(power: bool) -> None:
    """Until the cluster sets its own."""


class Runtime:
    """True time and everything that is going to happen."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = random.Random(seed)
        JITTER_SOURCE.seed(seed)
        self.now = 0.0
        self.steps = 0
        self.failures: list[BaseException] = []
        self.after_step: Callable[[Process], None] = _no_check
        self._events: list[tuple[float, int, str, Callable[[], None], Process | None]] = []
        self._numbers = itertools.count()

    def push(self, delay: float, kind: str, action: Callable[[], None], process: Process | None = None) -> None:
        """``action`` after ``delay`` true seconds, in this process if it lives then (or outside of all)."""
        heapq.heappush(self._events, (self.now + delay, next(self._numbers), kind, action, process))

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def run(self, until: float) -> None:
        events = self._events
        while events and events[0][0] <= until:
            when, number, kind, action, process = heapq.heappop(events)
            if process is None:
                self.now = max(self.now, when)
                action()
            elif process.free_at > when and kind != THREAD and not process.dead:
                self._put_off(process, number, kind, action)
                continue
            else:
                self.now = max(self.now, when)
                if process.stopped:
                    process.backlog.append((kind, action))
                elif kind == THREAD and process.hung is not None:
                    process.hung.append(action)
                elif not process.dead:
                    self._step(process, kind, action)
                if process.first_due == number:
                    self._next_due(process)
            if self.failures:
                for failure in self.failures:
                    note_exception(failure)
                raise self.failures.pop(0)
        self.now = max(self.now, until)

    def _put_off(self, process: Process, number: int, kind: str, action: Callable[[], None]) -> None:
        """The process is busy. What it has to do then keeps its order by number; only the first is in the heap of all,
        since a busy process may have hundreds of events waiting, and each of its steps would push them all again."""
        if process.first_due is None or number <= process.first_due:
            process.first_due = number
            heapq.heappush(self._events, (process.free_at, number, kind, action, process))
        else:
            heapq.heappush(process.due, (number, kind, action))

    def _next_due(self, process: Process) -> None:
        process.first_due = None
        if process.due and not process.dead:
            number, kind, action = heapq.heappop(process.due)
            process.first_due = number
            heapq.heappush(self._events, (max(process.free_at, self.now), number, kind, action, process))

    def _step(self, process: Process, kind: str, action: Callable[[], None]) -> None:
        self.steps += 1
        _stepping.append(process)
        if kind != THREAD:
            asyncio._set_running_loop(process.loop)
            process.free_at = self.now + process.step_seconds
        try:
            action()
        except Crash as crash:
            process.crashing = crash.power
        finally:
            process.syncing_seconds = 0.0
            _stepping.pop()
            asyncio._set_running_loop(None)
        if process.dead:
            return
        if process.crashing is not None:
            process.on_crash(process.crashing)
        else:
            self.after_step(process)


def _no_check(process: Process) -> None:
    """Until a checker is there."""


@contextlib.contextmanager
def generators_of_processes() -> Iterator[None]:
    """Asynchronous generators end with their process, and not in whatever step the garbage collector runs."""
    before = sys.get_asyncgen_hooks()
    sys.set_asyncgen_hooks(lambda generator: current_process().loop.generators.append(generator), lambda _: None)
    try:
        yield
    finally:
        sys.set_asyncgen_hooks(*before)


_stepping: list[Process] = []


def current_process() -> Process:
    """The process whose step this is, on its event loop or in one of its threads."""
    return _stepping[-1]
