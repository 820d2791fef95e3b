"""Requests to agents, with failover and retries while that is safe."""

import json
import logging
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from copy import copy
from functools import partial
from typing import Any

from pyconsul.client.http import error_texts
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul.client.http.redirects import require_clean
from pyconsul.client.remedies import with_notes, with_status_remedy
from pyconsul.client.transport import Call, Query, Transport
from pyconsul.client.waiters import Lines
from pyconsul.client.watches import Watches
from pyconsul.system.retry import RetryPolicy

LOGGER = logging.getLogger("pyconsul")

RETRY = RetryPolicy(0.1, 1.0)
PAUSE_MIN_S = 0.001
"""The shortest pause before a retry. With less time left, the deadline counts as reached, since timers are inexact."""
TOLD_AFTER_S = 0.5
"""How long an outage must last to be logged. Shorter ones, such as a leader election, pass silently."""
WAIT_S = 60.0
"""How long one blocking query waits for a change before it is sent again."""
WAIT_MIN_S = 0.001
"""The shortest wait time of a blocking query. Less would be sent as 0, which means the default of several minutes."""
WAIT_SLACK_S = 15.0
"""The margin for the network in a blocking query's timeout, on top of the agent's jitter of up to a sixteenth."""
CLEANUP_S = 5.0
"""The timeout for cleaning up a session or registration, which expires by its TTL if the cleanup fails."""
HURRIED_S = 0.5
"""The timeout of a cleanup just after another has waited in vain, so that a program with many of them exits quickly
during an outage."""

MISSING = 404
TOO_MANY_REQUESTS = 429

AGENT_PATHS = ("/v1/agent/", "/v1/event/list", "/v1/session/create", "/v1/session/renew/", "/v1/session/destroy/")
"""The prefixes of the paths that concern one agent or its node. Requests to them never fail over."""


class PermissionDenied(StatusError):
    """The ACL token lacks a required permission, or is unknown. It is a StatusError with the code 403."""


class RemoteSessionError(StatusError):
    """A session was requested in a datacenter that the agent's node does not belong to."""


def status_error(answer: Answer) -> StatusError:
    return with_status_remedy((PermissionDenied if answer.status == 403 else StatusError)(answer.status, answer.body))


class Failover:
    """A client's agent addresses, and which one gets its requests. The empty address is the first agent."""

    def __init__(self, others: Sequence[str]) -> None:
        self._addresses = list(dict.fromkeys(["", *others]))
        self._current = 0
        self.hurried_until = -math.inf

    def as_given(self) -> list[str]:
        return list(self._addresses)

    def in_order(self) -> list[str]:
        current = self._current
        return self._addresses[current:] + self._addresses[:current]

    def failed(self, address: str) -> None:
        current = self._current
        if self._addresses[current] == address:
            self._current = (current + 1) % len(self._addresses)


class Requests:
    """The sender of a client's requests, which applies its datacenter, timeout, retries and failover.

    While the agent is unreachable or there is no leader, a request is retried for ``retry_s`` seconds: a read always,
    and a write only if it was not executed. ``others`` are the addresses of the agents to fail over to. The callback
    ``tell`` receives warnings: the cause of a lasting outage, once, and whatever is passed to ``warn``.
    """

    def __init__(
        self, transport: Transport, datacenter: str = "", timeout_s: float = 10.0, retry_s: float = 15.0,
        tell: Callable[[str], object] | None = None, others: Sequence[str] = (),
    ) -> None:  # fmt: skip
        self.transport = transport
        self.failover = Failover(others)
        self.lines = Lines(timeout_s)
        self.watches = Watches()
        self.datacenter = datacenter
        self._timeout_s = timeout_s
        self.retry_s = retry_s
        self._warn = tell
        self._agent = ""
        """The agent that gets the requests that never fail over; empty for the client's first agent."""
        self._is_local = self._is_cleanup = self._releases = self._is_watch = False
        self._deadline = math.inf
        """After this time, no request is retried, and a first attempt waits only for ``HURRIED_S``."""

    @property
    def token(self) -> str:
        """The ACL token that is sent now, or "". It changes when a replaced token file is read again."""
        return getattr(self.transport, "token", "")

    def on(self, transport: Transport) -> Requests:
        """Returns a copy that has the same settings and agents, but uses another transport."""
        requests = copy(self)
        requests.transport = transport
        return requests

    def beside(self, transport: Transport, timeout_s: float) -> Requests:
        """Returns a copy for a background task, with that task's transport and timeout, and without retries."""
        requests = self.on(transport)
        requests._timeout_s, requests.retry_s = timeout_s, 0.0
        return requests

    def without_retries(self) -> Requests:
        """Returns a copy without retries, for an operation that is retried as a whole, to avoid nested retries."""
        return self.beside(self.transport, self._timeout_s)

    def local(self) -> Requests:
        """Returns a copy that sends only to the client's own agent and its datacenter, without failover or retries."""
        requests = self.without_retries()
        requests.datacenter, requests._is_local = "", True
        return requests

    def at(self, address: str) -> Requests:
        """Returns a copy that sends agent-specific requests, such as those for sessions, to ``address``."""
        requests = copy(self)
        requests._agent = address
        return requests

    def for_cleanup(self) -> Requests:
        """Returns a copy with a short timeout and no retries, for removing something that has a TTL anyway."""
        requests = self.beside(self.transport, min(self._timeout_s, CLEANUP_S))
        requests._is_cleanup = True
        return requests

    def for_release(self) -> Requests:
        """Returns a copy for releasing a lock, whose requests may use the connection that is reserved for renewals.

        They get through even while the agent refuses new connections.
        """
        requests = copy(self)
        requests._releases = True
        return requests

    def for_watch(self) -> Requests:
        """Returns a copy for a loop of blocking queries, which never borrows the connection reserved for renewals."""
        requests = copy(self)
        requests._is_watch = True
        return requests

    def for_interruption(self) -> Requests:
        """Returns a copy for cleaning up after Ctrl-C or a cancellation, with ``CLEANUP_S`` seconds in total.

        Use it only for something that expires by its TTL if the cleanup fails.
        """
        requests = copy(self)
        requests._deadline = self.transport.now() + CLEANUP_S
        return requests

    def warn(self, warnings: Iterable[str]) -> None:
        """Passes each distinct warning to the ``tell`` callback, if there is one."""
        if self._warn is not None:
            for warning in dict.fromkeys(warnings):
                self._warn(warning)

    def call(self, method: str, path: str, query: Query, body: bytes | None = None, wait_s: float = 0.0) -> Call:
        """Builds a request with the client's datacenter and timeout, extended by a blocking query's ``wait_s``."""
        timeout_s = self._timeout_s + (wait_s + wait_s / 16 + WAIT_SLACK_S if wait_s else 0.0)
        if self._is_cleanup and self.transport.now() < self.failover.hurried_until:
            timeout_s = min(timeout_s, HURRIED_S)
        datacenter = [("dc", self.datacenter)] if self.datacenter else []
        return Call(
            method, path, [*query, *datacenter], body, timeout_s, releases=self._releases, watches=self._is_watch
        )

    async def send(
        self, method: str, path: str, query: Query = (), body: bytes | None = None, *,
        refused: int = 0, wait_s: float = 0.0, retry_s: float | None = None, again: bool = False,
    ) -> Answer:  # fmt: skip
        """Sends a request with failover and retries, and returns the response.

        ``refused`` is a status besides 200 that is returned normally. ``wait_s`` is the wait time of a blocking query.
        ``again`` marks a write as idempotent, so that it may be retried like a read.

        Raises ClientError for any other status, and for a path that agents would normalize.
        """
        again = again or method == "GET"
        require_clean(path)
        call = self.call(method, path, query, body, wait_s)
        attempt = partial(self._attempt, call, refused, again)
        return await self.retry(attempt, partial(is_retryable, again), retry_s)

    async def _attempt(self, call: Call, refused: int, again: bool) -> Answer:
        """Sends the request to one agent after the other until it succeeds, trying each at most once.

        A write whose outcome is unknown is not sent again: its error is raised, and later requests go to the next
        agent.
        """
        addresses = [self._agent] if self._is_local or call.path.startswith(AGENT_PATHS) else self.failover.in_order()
        began = self.transport.now()
        while True:
            address = addresses.pop(0)
            timeout_s = min(call.timeout_s, max(self._deadline - self.transport.now(), HURRIED_S))
            try:
                answer = await self.transport.request(call._replace(address=address, timeout_s=timeout_s))
                if answer.status in (200, refused):
                    return answer
                raise status_error(answer)
            except ClientError as error:
                if is_retryable(True, error):
                    self.failover.failed(address)
                    if self._is_cleanup and self.transport.now() - began >= HURRIED_S:
                        self.failover.hurried_until = self.transport.now() + CLEANUP_S
                if not addresses or not is_retryable(again, error):
                    raise

    async def retry[T](
        self, operation: Callable[[], Awaitable[T]], may_retry: Callable[[ClientError], bool],
        retry_s: float | None = None,
    ) -> T:  # fmt: skip
        """Repeats the operation with backoff until it succeeds.

        Its error is raised if ``may_retry`` returns False for it, or after ``retry_s``.
        """
        began = self.transport.now()
        deadline = min(began + (self.retry_s if retry_s is None else retry_s), self._deadline)
        failures, warned = 0, False
        while True:
            try:
                return await operation()
            except ClientError as failure:
                error = failure
            failures += 1
            pause_s = min(RETRY.delay(failures), deadline - self.transport.now())  # the last attempt is at the deadline
            if not may_retry(error) or pause_s < PAUSE_MIN_S:
                raise error
            if self._warn is not None and not warned and self.transport.now() + pause_s > began + TOLD_AFTER_S:
                warned = True
                limit = "until that changes" if deadline == math.inf else f"for {round(deadline - began, 1):g} s"
                self._warn(f"{with_notes(error)}. Trying again {limit}")
            await self.transport.pause(pause_s)

    async def read(self, path: str, query: Query = ()) -> Answer:
        """Sends a GET request, and returns the response even if its status is 404."""
        return await self.send("GET", path, query, refused=MISSING)

    async def watch(self, path: str, query: Query) -> AsyncIterator[Answer]:
        """Yields the current response for ``path``, and then that of each blocking query, until the client is closed.

        After the first response, it retries through outages of any length.
        """
        index = waits_for = 0

        async def read() -> Answer | None:
            nonlocal waits_for
            # If this read fails, index 0 makes the next one return at once. Its new connection is then soon idle, and
            # can become the pool's spare for session renewals.
            known, waits_for = waits_for, 0
            try:
                return None if watch.is_ended else await requests.changed(path, query, known, retry_s=0)
            except ClientError:
                if watch.is_ended:
                    return None
                raise

        with self.watches.begin(self.transport) as watch:
            requests, retry_s = self.on(watch.transport).for_watch(), None
            while answer := await requests.retry(read, partial(is_retryable, True), retry_s):
                yield answer
                # An index that went backwards, as after a restore, is reset to 0, so the next read returns at once.
                index = waits_for = max(answer.index, 1) if answer.index >= index else 0
                retry_s = math.inf

    async def changed(
        self, path: str, query: Query, index: int, wait_s: float = WAIT_S, retry_s: float | None = None
    ) -> Answer:
        """Sends a blocking query that waits up to ``wait_s`` for a change. With ``index`` 0, it returns at once."""
        if not index or wait_s < WAIT_MIN_S:
            return await self.send("GET", path, query, refused=MISSING, retry_s=retry_s)
        wait = [("index", str(index)), ("wait", f"{wait_s:.3f}s")]
        return await self.send("GET", path, [*query, *wait], refused=MISSING, wait_s=wait_s, retry_s=retry_s)

    async def put_json(self, path: str, body: object = None) -> Answer:
        return await self.send("PUT", path, (), None if body is None else encode(body))


def encode(value: object) -> bytes:
    return json.dumps(value).encode()


def objects(answer: Answer) -> Sequence[dict[str, Any]]:
    """Parses a response as a JSON list of objects. Status 404 gives an empty list."""
    return [] if answer.status == MISSING else answer.json_objects()


def is_true(answer: Answer) -> bool:
    """Parses the response to a write of a key, which says whether it was applied."""
    return answer.body.strip() == b"true"


def is_retryable(again: bool, error: ClientError) -> bool:
    """Returns whether a request may be sent again after this error. ``again`` says that the request is idempotent."""
    if isinstance(error, RequestError):
        return again or not error.sent
    if isinstance(error, StatusError):
        if error.code == TOO_MANY_REQUESTS or error_texts.NOTHING_DONE.matches(error.body):
            return True
        return again and error.code >= 500
    return False


def is_outage(error: ClientError) -> bool:
    """Returns whether the error may be temporary, so that a long-lived operation should keep retrying."""
    permanent = error_texts.TLS_MISMATCH if isinstance(error, RequestError) else error_texts.CALLERS_FAULT
    return is_retryable(True, error) and not permanent.matches(error) and not isinstance(error, RemoteSessionError)
