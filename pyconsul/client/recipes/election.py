"""Leader election: a lock that is acquired again and again, with a fencing token for each term.

Terms normally do not overlap: a leader stops less than one TTL after it sent its last successful renewal. Its session
cannot expire earlier. The session can be invalidated earlier, as when its agent leaves, but only after that renewal,
and then a lock-delay of one TTL keeps other candidates out.

Two leaders can still work at once if somebody deletes the key, the lock-delay is cut short (docs/guarantees.md), or the
work outlasts its term because it is slow to stop or its process is paused. The fencing token guards against that.
"""

import math
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextvars import copy_context
from functools import partial
from typing import Any, NamedTuple
lazy import asyncio
lazy from concurrent.futures import Future

from pyconsul.client.cancellation import anyio_shield, outlast
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import ClientError
from pyconsul.client.inheritance import uwsgi_warnings
from pyconsul.client.kv import entry_of
from pyconsul.client.locks import RecipeLock
from pyconsul.client.recipes.background import best_effort
from pyconsul.client.requests import LOGGER, Requests, is_outage, objects
from pyconsul.client.threads import Latch
from pyconsul.client.transport import Transport
from pyconsul.client.txn import TransactionError
from pyconsul.system.forks import Owner
from pyconsul.system.log_throttle import LogThrottle
from pyconsul.system.retry import RetryPolicy

MARGIN = 0.2
"""The fraction of the TTL by which a term ends early without renewals, to allow for stopping and for clock drift."""
LOCK_DELAY_MAX_S = 60.0
"""The longest lock-delay that servers apply. It limits an election's TTL, which is also its lock-delay."""
CLOCK_CHECK_S = 1.0
"""How often ``leadership.sleep`` reads the clock, because timers stand still while the host is suspended."""
BETWEEN_TERMS = RetryPolicy(1.0)
CONSISTENT = (("consistent", ""),)


class Leader(NamedTuple):
    """The current leader of an election: the ``name`` that it campaigned with, and its term's fencing ``token``."""

    name: str
    token: int


class _Candidacy(RecipeLock):
    """The lock with which a candidate wins and holds one term as leader."""

    KIND = "election"

    def __init__(self, requests: Requests, key: str, name: str, ttl_s: float) -> None:
        super().__init__(requests, key, name, ttl_s, lock_delay_s=ttl_s)
        self.token = 0
        self.ended = Latch(requests.transport)
        self._on_lost = self.ended.set
        self.threads: dict[asyncio.Future[Any], Future[None]] = {}
        """The unfinished ``to_thread`` calls, each with a future whose cancellation keeps the call from starting."""
        self.work: asyncio.Future[None] | None = None
        """The task that runs the leader's work; None once the campaign has cancelled it."""
        self._late_call_throttle = LogThrottle()

    @property
    def remaining_s(self) -> float:
        return self._session.remaining_s - MARGIN * self._ttl_s

    async def _try_acquire(self, response: Answer) -> bool:
        """Tries to acquire the key, and stores its modify index as the fencing token.

        The key's lock index would not do, because it restarts when the key is deleted.
        """
        if not self._is_holder(response):
            if not await super()._try_acquire(response):
                return False
            response = await self._requests.read(*self._watched)
        self.token = self._holders(response)[0]
        return self._is_holder(response)

    async def is_current(self) -> bool:
        """Returns whether the key's modify index still equals this term's fencing token."""
        return self._holders(await self._requests.for_release().read(*self._watched))[0] == self.token

    async def hand_over(self) -> None:
        """Releases the key if the session still holds it, which saves the next leader the TTL and lock-delay."""
        requests = self._requests.for_release()
        if self._is_holder(await requests.read(*self._watched)):
            await self._release_key(requests)

    def protect(self, thread: asyncio.Future[Any], start: Future[None]) -> None:
        """Registers a ``to_thread`` call, so that the session is renewed until that call has finished."""
        self._session.protected_threads = self.threads
        self.threads[thread] = start
        thread.add_done_callback(self.threads.pop)
        start.add_done_callback(lambda _: thread.cancel())

    def warn_of_late_call(self, function: Callable[..., object]) -> None:
        if self._late_call_throttle.allows():
            name = getattr(getattr(function, "func", function), "__qualname__", type(function).__name__)
            late = f"leadership.to_thread does not run {name}: the term as leader of {self.key} has ended"
            self._requests.warn([f"{late}. For cleanup, use asyncio.to_thread"])

    def warn_if_failed(self, work: asyncio.Future[Any]) -> None:
        """Logs the exception, if any, of a finished task or thread whose result nobody awaits."""
        if not work.cancelled() and (error := work.exception()):
            self._requests.warn([f"The work of the leader of {self.key} failed while it stopped: {error!r}"])


class AsyncLeadership:
    """One term as the leader of an election, which ``campaign`` passes to the work.

    ``token`` is the term's fencing token, which is greater than that of every earlier term.
    """

    def __init__(self, candidacy: _Candidacy, now: Callable[[], float]) -> None:
        self._candidacy = candidacy
        self._now = now
        self._has_expired = False
        self.token = candidacy.token

    @property
    def held(self) -> bool:
        """Whether this term as leader still lasts. Once False, it stays False.

        It reads the clock, so it is correct even right after the process was paused.
        """
        if self._candidacy.remaining_s <= 0:
            # A plain flag records the expiry: other threads may read ``held``, and must not set an asyncio event.
            self._has_expired = True
        return not (self._has_expired or self._candidacy.ended.is_set())

    def end(self) -> None:
        """Ends this term as leader, so that ``held`` becomes False. The campaign continues."""
        self._candidacy.ended.set()
        for start in self._candidacy.threads.values():
            start.cancel()

    async def sleep(self, seconds: float = math.inf) -> None:
        """Sleeps for ``seconds``, but returns as soon as the term ends. By default, it sleeps until then."""
        deadline = self._now() + seconds
        while self.held and (left_s := deadline - self._now()) > 0:
            await self._candidacy.ended.wait(min(left_s, self._candidacy.remaining_s, CLOCK_CHECK_S))

    async def to_thread[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Runs a blocking function in a thread, like ``asyncio.to_thread``, and returns its result.

        A call that has not begun when it is cancelled, or when the term ends, never begins, and raises CancelledError.
        One that runs cannot be stopped, so the campaign renews its session and does not resign until it has returned. A
        long function should check ``held`` between its steps. Run cleanup after the term with ``asyncio.to_thread``.
        """
        if not self.held and (self._candidacy.work in (None, asyncio.current_task()) or sys.exception()):
            # A subtask of the work that merely races with the end of the term gets no warning.
            self._candidacy.warn_of_late_call(function)
        context, start = copy_context(), Future[None]()

        def call() -> Any:
            may_begin = self.held and start.set_running_or_notify_cancel()
            return context.run(function, *args, **kwargs) if may_begin else None

        thread: asyncio.Future[T] = asyncio.get_running_loop().run_in_executor(None, call)
        self._candidacy.protect(thread, start)
        if not self.held:
            self.end()
        try:
            await asyncio.wait([thread])
        except asyncio.CancelledError:
            start.cancel()
            thread.add_done_callback(self._candidacy.warn_if_failed)
            raise
        if not (start.running() or self.held):
            # Ending the term first cancels the work before a ``TaskGroup`` can take this call for completed.
            self.end()
            raise asyncio.CancelledError
        return thread.result()


Work = Callable[[AsyncLeadership], Awaitable[None]]


class AsyncElection:
    """A leader election from ``client.election``, in which the caller can campaign or observe the leader.

    Its leader and the holder of ``client.lock`` with the same key exclude each other.
    """

    def __init__(self, requests: Requests, key: str, name: str, ttl_s: float) -> None:
        if not key:
            raise ValueError("the key of an election must not be empty")
        if not 0 < ttl_s <= LOCK_DELAY_MAX_S:
            raise ValueError(f"ttl_s must be positive and at most {LOCK_DELAY_MAX_S:g}, not {ttl_s:g}")
        self._requests = requests
        self._key = key
        self._new_candidacy = partial(_Candidacy, requests, key, name, ttl_s)
        self._campaigner: Owner | None = None

    async def leader(self) -> Leader | None:
        """Returns the election's current leader by a consistent read, or None if there is none."""
        return _leader_of(await self._requests.read(f"/v1/kv/{self._key}", CONSISTENT))

    async def observe(self) -> AsyncIterator[Leader | None]:
        """Yields the election's leader, or None, now and after each change, until the client is closed."""
        is_first, known = True, None
        async for response in self._requests.watch(f"/v1/kv/{self._key}", CONSISTENT):
            if (leader := _leader_of(response)) != known or is_first:
                is_first, known = False, leader
                yield leader

    async def campaign(self, work: Work) -> None:
        """Campaigns until the calling task is cancelled, and runs ``work(leadership)`` in each term as leader.

        The work runs as a task, which is cancelled when the term ends. If the work returns, the term ends and the
        campaign continues. The same happens if the work fails by an outage, or by a transaction after its fencing token
        became stale, or by a group of only such errors. Any other exception ends the campaign, and is logged and
        raised. Run blocking work with ``leadership.to_thread``.
        """
        await self.run_terms(partial(self._lead_in_task, work), self._requests.transport)

    async def _lead_in_task(self, work: Work, leadership: AsyncLeadership) -> None:
        """Runs the work in a task until the term ends, then cancels it and waits for it and its threads."""
        task = leadership._candidacy.work = asyncio.ensure_future(work(leadership))
        task.add_done_callback(lambda _: leadership.end())
        try:
            try:
                await leadership.sleep()
            finally:
                leadership.end()
                task.cancel()
                leadership._candidacy.work = None
                try:
                    with anyio_shield():  # ``gather`` waits for the task even if it is cancelled itself.
                        await asyncio.gather(task, return_exceptions=True)
                finally:
                    await outlast(leadership._candidacy.threads)
        except asyncio.CancelledError:
            leadership._candidacy.warn_if_failed(task)
            raise
        if not task.cancelled():
            task.result()

    async def run_terms(self, lead: Work, waits: Transport) -> None:
        """Runs the loop behind ``campaign`` of both clients: acquires the key, calls ``lead``, and releases the key.

        ``lead`` must return only when the work has stopped. Stopping the transport ``waits`` ends the campaign. Raises
        RuntimeError if this object campaigns already.
        """
        if self._campaigner is not None and not self._campaigner.is_inherited:
            raise RuntimeError(f"this object campaigns for {self._key} already: make another one")
        campaigner = self._campaigner = Owner()
        self._requests.warn(uwsgi_warnings(f"The campaign for {self._key}", os.getpid()))
        try:
            while not campaigner.is_inherited:  # A child that was forked during the work does not campaign.
                candidacy = self._new_candidacy()
                await candidacy.contend(waits)
                try:
                    await self._run_term(lead, candidacy, self._requests.on(waits), campaigner)
                finally:
                    with best_effort(self._requests, f"The session for {self._key}"):
                        await candidacy.__aexit__(None)
                await waits.pause(0 if campaigner.is_inherited else BETWEEN_TERMS.delay())
        except Exception as error:
            self._requests.warn([f"The campaign for {self._key} has failed for good: {_causes(error)}"])
            raise
        except BaseException as error:
            if not campaigner.is_inherited:
                LOGGER.info("The campaign for %s is cancelled, by %s", self._key, type(error).__name__)
            raise
        finally:
            self._campaigner = None

    async def _run_term(self, lead: Work, candidacy: _Candidacy, waits: Requests, campaigner: Owner) -> None:
        """Runs the work for one term as leader, and then releases the key.

        An outage, or a failed transaction after the fencing token became stale, ends only the term. Other errors are
        raised, and so is an ``ExceptionGroup`` that contains one.
        """
        leadership = AsyncLeadership(candidacy, waits.transport.now)
        try:
            if leadership.held:
                await lead(leadership)
        except (ClientError, ExceptionGroup) as error:
            others = [each for each in _members(error) if not (isinstance(each, ClientError) and is_outage(each))]
            if campaigner.is_inherited or not all(isinstance(each, TransactionError) for each in others):
                raise
            if len(others) > 0 and await waits.retry(candidacy.is_current, is_outage, math.inf):
                raise
            waits.warn([f"The work of the leader of {self._key} failed: {_causes(error)}. Campaigning again"])
        finally:
            leadership.end()
        if not campaigner.is_inherited:
            await waits.retry(candidacy.hand_over, is_outage, math.inf)


def _members(error: BaseException) -> Iterator[BaseException]:
    """Yields the exceptions in an exception group and its subgroups, or the exception itself if it is no group."""
    if isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            yield from _members(each)
    else:
        yield error


def _causes(error: BaseException) -> str:
    texts = (str(each) if isinstance(each, ClientError) else repr(each) for each in _members(error))
    return "; ".join(dict.fromkeys(texts))


def _leader_of(response: Answer) -> Leader | None:
    held = (entry for entry in map(entry_of, objects(response)) if entry.session)
    return next((Leader(entry.value.decode(errors="replace"), entry.modify_index) for entry in held), None)
