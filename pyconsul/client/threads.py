"""The blocking transport, and ``run``, which drives a coroutine on it to completion."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from typing import TypeVar

from pyconsul.client.http.client import Answer, Client
from pyconsul.client.http.errors import RequestError
from pyconsul.client.remedies import with_remedy
from pyconsul.client.transport import Call, Query, Transport, now
from pyconsul.system.forks import ForkSafeEvent, Owner

T = TypeVar("T")

HELPER_END_S = 5.0


class Stopped(BaseException):
    """Stops a background thread, as a cancellation stops a task."""


def run(operation: Awaitable[T]) -> T:
    """The result of an operation that never waits for an event loop."""
    steps = operation.__await__()
    try:
        next(steps)
    except StopIteration as done:
        result: T = done.value
        return result
    raise RuntimeError("an operation of the blocking client waited for an event loop")


class ThreadTransport:
    """Thread-safe: each request has its own client, from a pool that ``connect`` fills.

    There is no lock: one that another thread holds during a fork would stay locked in the child forever.
    With an ``owner``, the transport is stopped in all other processes.
    """

    now = staticmethod(now)

    def __init__(self, connect: Callable[[], Client], agent_address: str = "", owner: Owner | None = None) -> None:
        self.agent_address = agent_address
        self._connect = connect
        self._owner = owner
        self._idle: dict[str, list[Client]] = {}
        self._busy: set[Client] = set()
        self._stopped = ForkSafeEvent()
        weakref.finalize(self, _close_all, self._idle)  # for callers that never close the client

    def _client_at(self, address: str) -> Client:
        own = self._connect()
        return Client(own.settings.at(address) if address else own.settings, own.query, own.read_query)

    def _raise_if_stopped(self) -> None:
        if self._stopped.is_set() or (self._owner is not None and self._owner.is_inherited):
            raise Stopped from None

    async def request(self, call: Call) -> Answer:
        idle = self._idle.setdefault(call.address, [])
        try:
            client = idle.pop()
        except IndexError:
            client = self._client_at(call.address) if call.address else self._connect()
        client.timeout_s = call.timeout_s
        self._busy.add(client)  # before checking ``_stopped``, which ``stop`` sets before it reads this
        try:
            self._raise_if_stopped()
            return client.request(call.method, call.path, call.query, call.body)
        except RequestError as error:
            self._raise_if_stopped()
            with_remedy(error, client.settings)
            raise
        except BaseException:  # such as Ctrl-C, in the middle of a response
            client.close()
            raise
        finally:
            self._busy.discard(client)
            idle.append(client)

    async def open(self, call: Call, headers: Query, address: str, silence_s: float) -> ThreadStream:
        client = self._client_at(address)
        client.timeout_s = call.timeout_s
        self._busy.add(client)
        try:
            self._raise_if_stopped()
            head, chunks = client.open(call.method, call.path, call.query, headers, silence_s)
            return ThreadStream(client, call, head, self._until_stopped(chunks), self._busy.discard)
        except BaseException as error:
            self._busy.discard(client)
            client.close()
            if isinstance(error, RequestError):
                self._raise_if_stopped()
                with_remedy(error, client.settings)
            raise

    def _until_stopped(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        try:
            yield from chunks
        except RequestError:
            self._raise_if_stopped()
            raise

    async def pause(self, seconds: float) -> None:
        self._stopped.wait(seconds)
        self._raise_if_stopped()

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> ThreadHelper:
        """The work stops in a forked child, where it would go on as a greenlet of gevent."""
        return ThreadHelper(ThreadTransport(self._connect, self.agent_address, Owner()), work)

    def sibling(self) -> ThreadTransport:
        """A transport to the same agents, which is stopped separately."""
        return ThreadTransport(self._connect, self.agent_address)

    async def close(self) -> None:
        _close_all(self._idle)

    def stop(self) -> None:
        """Makes requests, streams and pauses raise ``Stopped``. For another thread."""
        self._stopped.set()
        for client in list(self._busy):
            client.abort()


def _close_all(idle: dict[str, list[Client]]) -> None:
    for clients in list(idle.values()):
        with suppress(IndexError):
            while True:
                clients.pop().close()


class ThreadStream:
    def __init__(
        self, client: Client, call: Call, head: Answer, chunks: Iterator[bytes],
        on_close: Callable[[Client], None] = lambda _: None,
    ) -> None:  # fmt: skip
        self._on_close = on_close
        self.url = client.url(call.path, call.query)
        self.head = head
        self._client = client
        self._chunks = chunks
        self._owner = Owner()

    async def read(self) -> bytes | None:
        if self._owner.is_inherited:
            raise RequestError(f'Get "{self.url}": the connection belongs to the parent process', sent=True)
        return next(self._chunks, None)

    def abort(self) -> None:
        self._client.abort()

    def close(self) -> None:
        self._on_close(self._client)
        self._client.close()


class ThreadHelper:
    def __init__(self, transport: ThreadTransport, work: Callable[[Transport], Awaitable[None]]) -> None:
        import select, ssl  # noqa: E401, F401, I001 - a fork while the thread imports them would leave them locked

        self._transport = transport
        self._work = work
        self._owner = Owner()
        self._thread = threading.Thread(target=self._run, name="pyconsul", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            run(self._work(self._transport))
        except Stopped:
            return
        finally:
            run(self._transport.close())

    async def stop(self) -> None:
        self._transport.stop()
        if self._thread is not threading.current_thread() and not self._owner.is_inherited:
            self._thread.join(HELPER_END_S)
