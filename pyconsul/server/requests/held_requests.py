"""Holds requests while there is no leader: each is retried when there may be one, until ``rpc_hold_timeout``."""

import asyncio
from collections.abc import Callable

from pyconsul.server.callbacks import call_back
from pyconsul.system.clock import Clock, Random
from pyconsul.system.limits import limit_reached
from pyconsul.system.retry import RetryPolicy

RETRY = RetryPolicy(0.1)
"""The delay before retrying a leader that was unreachable, or replied that it is not the leader."""
RATE_LIMIT_RETRY = RetryPolicy(0.25, 4.0, jitter=0.5)
"""The delay after ``limits.request_limits`` has refused a request. It grows, so retries do not multiply a flood."""

JITTER = 1 / 16
HELD_MAX = 65536
"""The most requests that are held at once. Further requests time out immediately."""


class HeldRequests:
    """The requests that wait for a leader. ``leader_known()`` returns whether this server knows a leader."""

    def __init__(self, clock: Clock, random: Random, hold_seconds: float, leader_known: Callable[[], bool]) -> None:
        self._clock = clock
        self._random = random
        self.hold_seconds = hold_seconds
        self._leader_known = leader_known
        self._loop = asyncio.get_running_loop()
        self._held: dict[_HeldRequest, None] = {}  # in the order of arrival
        self._closed = False

    def deadline(self) -> float:
        """Returns the monotonic time, with jitter, until which a request that begins now may be held."""
        return self._clock.monotonic() + self.hold_seconds * (1 + JITTER * self._random.random())

    def hold(self, deadline: float, retry: Callable[[], None], expired: Callable[[], None], refusals: int = 0) -> None:
        """Calls ``retry`` when there may be a leader again or after a short pause, or ``expired`` after the deadline.

        If the leader's rate limit has just refused the request, ``refusals`` says how often it has done so. The pause
        grows with that number.
        """
        now = self._clock.monotonic()
        if is_full := len(self._held) >= HELD_MAX:
            limit_reached("requests_without_leader", HELD_MAX, "further requests fail at once")
        if now >= deadline or self._closed or is_full:
            self._loop.call_soon(expired)
            return
        # Without a known leader, only a leader change or the deadline ends the pause. A known leader is retried soon.
        pause = RETRY.delay() if self._leader_known() else deadline - now
        if refusals:
            pause = min(RATE_LIMIT_RETRY.delay(refusals, self._random), deadline - now)
        held = _HeldRequest(self._held, retry)
        held.timer = self._loop.call_later(pause, held.wake)
        self._held[held] = None

    async def pause(self, deadline: float, refusals: int = 0) -> bool:
        """Waits until there may be a leader. Returns False after the deadline."""
        future: asyncio.Future[bool] = self._loop.create_future()

        def resolve(in_time: bool) -> None:
            if not future.done():
                future.set_result(in_time)

        self.hold(deadline, lambda: resolve(True), lambda: resolve(False), refusals)
        return await future

    def wake(self) -> None:
        """Retries all held requests. Call this when this server's role or the known leader has changed."""
        for held in list(self._held):
            held.wake()

    def give_up(self) -> None:
        """Makes the held requests, and all later ones, fail at once.

        Call this when there will be no leader any more.
        """
        self._closed = True
        self.wake()


class _HeldRequest:
    __slots__ = ("_held", "_retry", "timer")

    def __init__(self, held: dict[_HeldRequest, None], retry: Callable[[], None]) -> None:
        self._held = held
        self._retry = retry
        self.timer: asyncio.TimerHandle | None = None

    def wake(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
        self._held.pop(self, None)
        call_back(self._retry)
