"""Virtual time for async unit tests: when all tasks wait, the clock jumps to the next timer.

    @pytest.mark.virtual_time              # or for a whole file: pytestmark = pytest.mark.virtual_time
    async def test_a_session_expires() -> None:
        await asyncio.sleep(3600)          # returns at once, after all that is due in this hour
        await settle()                     # runs all that is ready, and moves no clock
        await until(lambda: done, "the end")
        assert elapsed() == pytest.approx(3600)

While the loop runs, ``SystemClock`` shows its time; the module ``time`` does not. So create what holds a clock in the
test or in an async fixture. Work takes no time: no time slice ends by itself, and a loop of ``sleep(0)`` stops the
clock. It also stands still during a job of ``run_in_executor``, but not for other threads.
"""

import asyncio
import selectors
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from typing import Any
from unittest import mock

from pyconsul.system.clock import SystemClock
from pyconsul.system.retry import JITTER_SOURCE

START_SECONDS = 1024.0
"""The monotonic time at which each loop begins."""
POLL_SECONDS = 1 / 128
SOCKET_GRACE_SHARE, SOCKET_GRACE_SECONDS_MAX = 0.02, 0.1
"""While real sockets are open, the kernel gets this share of each jump in real time, to deliver what is under way."""


class _Selector(selectors.DefaultSelector):
    """Moves the clock in place of waiting."""

    def __init__(self) -> None:
        super().__init__()
        self.now = START_SECONDS
        self.jobs: set[asyncio.Future[Any]] = set()
        self.idle_waiters: list[asyncio.Future[None]] = []

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        has_sockets = len(self.get_map()) > 1  # one is the loop's own, by which threads wake it
        if timeout == 0:
            return super().select(0) if has_sockets else []
        if self.jobs or (timeout is None and not self.idle_waiters):
            return super().select(None)
        jump = 0.0 if self.idle_waiters or timeout is None else timeout
        grace = min(max(jump, POLL_SECONDS) * SOCKET_GRACE_SHARE, SOCKET_GRACE_SECONDS_MAX)
        if events := super().select(grace if has_sockets else 0):
            return events
        self.now += jump
        while self.idle_waiters:
            if not (waiter := self.idle_waiters.pop(0)).cancelled():
                waiter.set_result(None)
        return []


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """The event loop of the tests that are marked ``virtual_time``. Its wall clock begins at the real date."""

    def __init__(self) -> None:
        JITTER_SOURCE.seed(1)
        self._virtual = _Selector()
        self._wall_offset = time.time() - START_SECONDS
        super().__init__(self._virtual)

    def time(self) -> float:
        return self._virtual.now

    def wall(self) -> float:
        return self._wall_offset + self._virtual.now

    def call_later(self, delay: float, callback: Callable[..., Any], *args: Any, context: Any = None) -> Any:
        """Code that has missed its deadline by a rounding error waits again, and would never get there."""
        return super().call_later(max(delay, 1e-6) if delay > 0 else delay, callback, *args, context=context)

    def run_forever(self) -> None:
        with mock.patch.multiple(SystemClock, monotonic=self.time, wall=self.wall, cpu=staticmethod(lambda: 0.0)):
            super().run_forever()

    def run_in_executor(self, executor: Executor | None, func: Callable[..., Any], *args: Any) -> Any:
        job = super().run_in_executor(executor, func, *args)
        self._virtual.jobs.add(job)
        job.add_done_callback(self._virtual.jobs.discard)
        return job

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Without the timeout that Python passes: the clock would jump there before the threads end."""
        await super().shutdown_default_executor()

    def block(self, seconds: float) -> None:
        self._virtual.now += seconds

    def when_idle(self) -> asyncio.Future[None]:
        self._virtual.idle_waiters.append(waiter := self.create_future())
        return waiter


def virtual_loop() -> VirtualTimeLoop:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualTimeLoop), "mark this test with pytest.mark.virtual_time"
    return loop


def elapsed() -> float:
    """The virtual seconds since the test began."""
    return virtual_loop().time() - START_SECONDS


def block(seconds: float) -> None:
    """Moves the clock while nothing else runs, as slow work does."""
    virtual_loop().block(seconds)


async def settle() -> None:
    """Returns when nothing is left to do at the current time."""
    await virtual_loop().when_idle()


async def until(condition: Callable[[], object], what: str = "the condition", seconds: float = 60.0) -> None:
    """Polls the condition. This also works on a real event loop, where ``seconds`` only guards against hanging."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    while not condition():
        assert loop.time() < deadline, f"waited {seconds} s for {what}"
        await asyncio.sleep(POLL_SECONDS)


async def poll(ask: Callable[[], Awaitable[Any]], holds: Callable[[Any], object], seconds: float = 60.0) -> Any:
    """Like ``until``, for a request. Returns the first result that ``holds`` accepts."""
    async with asyncio.timeout(seconds):
        while not holds(result := await ask()):
            await asyncio.sleep(POLL_SECONDS)
    return result
