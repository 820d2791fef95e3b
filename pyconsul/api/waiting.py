"""Answers that come later: after a change, when another server has said something, or at the end of a coroutine."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from inspect import CORO_CREATED, getcoroutinestate
from typing import Any, Protocol

from pyconsul.api.call import UNCHECKED, Call
from pyconsul.api.context import Api, Ask
from pyconsul.api.errors import error_response
from pyconsul.api.limits import BLOCKING_JITTER_FRACTION
from pyconsul.codec.duration import SECOND
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Answer, Deferred
from pyconsul.system.time_slices import Turns

Wake = Callable[[], None]


class Watched(Protocol):
    """A registered watch."""

    def cancel(self) -> None: ...


class News(Protocol):
    """What a call may wait for."""

    def has_news(self) -> bool: ...

    def watch(self, wake: Wake) -> Watched:
        """Calls ``wake`` once, after the next change that may count as news."""

    def answer(self) -> Answer: ...


class Wait(Deferred):
    """Waits until there is news or the time runs out.

    It is one small object with a timer and a watch, not a task, so ten thousand idle ones need no processor time. Until
    ``_finish`` or ``cancel`` is called, there is a timer, and either a registered watch or a pending call of ``_look``.
    """

    __slots__ = ("_call", "_news", "_over", "_timer", "_watched")

    def __init__(self, call: Call, news: News, seconds: float) -> None:
        super().__init__()
        self._call = call
        self._news = news
        self._over = False
        self._watched = news.watch(self._woken)
        self._timer = asyncio.get_running_loop().call_later(seconds, call.api.turns.later, self._finish)

    def cancel(self) -> None:
        self._end()
        super().cancel()

    @property
    def waits_for_news(self) -> bool:
        return not self._over

    def hurry(self) -> None:
        self._finish()

    def _woken(self) -> None:
        # Called while a change is told to all who watch, perhaps thousands: the answers are made in turns.
        self._call.api.turns.later(self._look)

    def _look(self) -> None:
        if self._over:
            return
        if self._news.has_news():
            self._finish()
        else:
            self._watched = self._news.watch(self._woken)

    def _finish(self) -> None:
        if self._over:
            return
        self._end()
        api = self._call.api
        ask = api.ahead_of_judging(self._call.token, None) if api.resolver is not None else None
        self.follow(self._judged() if ask is None else after(ask, api.turns, lambda _: self._judged()))

    def _judged(self) -> Answer:
        """By now the token may be gone, or may do less."""
        call = self._call
        if call.access is not UNCHECKED:
            try:
                if call.terms.keeps_access:
                    call.who_asks()  # the token must still be there
                else:
                    call.admit()
            except PyconsulError as error:
                return call.failed(error)
        return self._news.answer()

    def _end(self) -> None:
        self._over = True
        self._watched.cancel()
        self._timer.cancel()


def wait_seconds(api: Api, wait_ns: int) -> float:
    """How long to wait. Includes a random extra time, so that many readers do not return at the same moment."""
    config = api.config
    seconds = min(wait_ns / SECOND if wait_ns > 0 else config.default_query_seconds, config.max_query_seconds)
    return seconds + api.random.uniform(0, seconds / BLOCKING_JITTER_FRACTION)


def after(ask: Ask, turns: Turns, answer: Callable[[Any], Answer], failed_head: bytes = b"") -> Deferred:
    """The answer that can be made when another server has said something, such as how new the state must be.

    ``answer`` makes it of what ``ask`` found out. It may have to wait for a change.
    """
    cancelled = False

    def cancel() -> None:
        nonlocal cancelled
        cancelled = True

    deferred = Deferred(cancel)

    def told(found: object) -> None:
        if turns.is_over():
            turns.later(partial(answer_now, found))
        else:
            answer_now(found)

    def answer_now(found: object) -> None:
        if cancelled:
            return
        if isinstance(found, PyconsulError):
            deferred.resolve(error_response(found, head=failed_head))
            return
        try:
            made = answer(found)
        except Exception as error:
            made = error_response(error)
        deferred.follow(made)

    ask(told)
    return deferred


def in_task(coroutine: Coroutine[Any, Any, Answer]) -> Deferred:
    """What a coroutine returns. An exception becomes an error response."""

    async def run() -> None:
        try:
            made = await coroutine
        except Exception as error:
            made = error_response(error)
        deferred.follow(made)

    def stop() -> None:
        task.cancel()
        if getcoroutinestate(coroutine) == CORO_CREATED:
            coroutine.close()  # the task has not begun, and never will: Python would complain

    task = asyncio.get_running_loop().create_task(run())
    deferred = Deferred(stop)
    return deferred
