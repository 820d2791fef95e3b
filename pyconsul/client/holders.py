"""The blocking locks of pyconsul 0.1.0, which programs import from ``pyconsul.client.locks``.

They use the same keys and flags as today's locks, so the two exclude each other.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.client.locks import AsyncLock, AsyncSemaphore
from pyconsul.client.requests import Requests
from pyconsul.client.threads import Stopped, ThreadTransport, run

MakeClient = Callable[[], Client]

ANSWER_S = 60.0
"""The timeout of a request to the agent."""


class Holder:
    """The base of ``Lock`` and ``Semaphore``: a session that renews itself, and its key.

    ``make_client``: clients are not shared between threads. ``retries``: how many consecutive errors are tolerated
    while the lock is held.
    """

    kind = AsyncLock.KIND

    def __init__(self, make_client: MakeClient, key: str, session_name: str, retries: int) -> None:
        self.key = key
        self.session = ""
        self._make_client = make_client
        self._session_name = session_name
        self._retries = retries
        self._is_lost = threading.Event()
        self._on_lost: Callable[[], None] | None = None
        self._callback_lock = threading.Lock()
        self._transport = ThreadTransport(make_client)
        self._lock = self._make_lock(Requests(self._transport, timeout_s=ANSWER_S, retry_s=0))

    def _make_lock(self, requests: Requests) -> AsyncLock:
        return AsyncLock(
            requests, self.key, session_name=self._session_name, errors_max=self._retries, on_lost=self._lose
        )

    def acquire(self, timeout_s: float | None) -> bool:
        """False on timeout or after ``interrupt``. Raises ClientError."""
        try:
            self._begin_session()
            return run(self._lock.acquire(timeout_s))
        except Stopped:
            if self.session:
                with suppress(ClientError), self._make_client() as client:  # its TTL will expire then
                    client.put(f"/v1/session/destroy/{self.session}")
            return False

    def _begin_session(self) -> None:
        try:
            run(self._lock.prepare())
        except ClientError as error:
            raise ClientError(f"failed to create session: {error}") from error
        self.session = self._lock.session

    def interrupt(self) -> None:
        """Ends ``acquire`` early; may be called by a signal handler."""
        self._transport.stop()

    def watch(self, on_lost: Callable[[], None]) -> None:
        """``on_lost`` is called once when the held lock is lost, from another thread."""
        self._on_lost = on_lost
        if self._is_lost.is_set():
            self._notify_lost()

    def _lose(self) -> None:
        self._is_lost.set()
        self._notify_lost()

    def _notify_lost(self) -> None:
        with self._callback_lock:
            on_lost, self._on_lost = self._on_lost, None
        if on_lost is not None:
            on_lost()

    def release(self) -> None:
        """Releases the lock and destroys the session. Raises ClientError."""
        run(self._lock.release())
        self.session = ""

    def end_session(self) -> None:
        """Like ``release``, but ignores errors: the session's TTL will expire then."""
        with suppress(ClientError):
            self.release()

    def clean_up(self) -> None:
        """Removes the key if nobody uses it. Raises InUseError, ClientError."""
        try:
            run(self._lock.remove())
        finally:
            run(self._transport.close())


class Lock(Holder):
    """One holder at a time."""


class Semaphore(Lock):
    """Up to ``limit`` holders. ``key`` is ``PREFIX/.lock``."""

    kind = AsyncSemaphore.KIND

    def __init__(
        self, make_client: MakeClient, prefix: str, key: str, session_name: str, retries: int, limit: int
    ) -> None:
        self._prefix = prefix
        self._limit = limit
        super().__init__(make_client, key, session_name, retries)

    def _make_lock(self, requests: Requests) -> AsyncLock:
        return AsyncSemaphore(
            requests, self._prefix, self._limit, session_name=self._session_name, errors_max=self._retries,
            on_lost=self._lose,
        )  # fmt: skip
