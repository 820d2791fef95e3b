"""``Client``: the operations of ``AsyncClient`` for code without an event loop.

Each line names an operation of the asynchronous class. ``Blocks`` and ``Iterates`` turn them into methods with the same
arguments, which run in the calling thread.
"""

from __future__ import annotations

import functools
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from pyconsul.client.acl import AsyncAcl
from pyconsul.client.client import AsyncClient, FileName, addresses_of, settings_of
from pyconsul.client.http import client as http
from pyconsul.client.kv import AsyncKv, Entry, Value
from pyconsul.client.locks import AsyncLock
from pyconsul.client.recipes.background import AsyncRecipe
from pyconsul.client.recipes.election import AsyncElection, AsyncLeadership
from pyconsul.client.recipes.ephemeral import AsyncEphemeralKey
from pyconsul.client.recipes.registration import AsyncRegistration
from pyconsul.client.recipes.views import AsyncView
from pyconsul.client.services import AsyncServices, Instance
from pyconsul.client.sessions import TTL_S, AsyncSession
from pyconsul.client.threads import Stopped, ThreadTransport, run

P = ParamSpec("P")
T = TypeVar("T")
Twin = TypeVar("Twin")


class Blocks(Generic[P, T]):
    """A descriptor: the blocking form of a coroutine method of ``_twin``."""

    def __init__(self, operation: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> None:
        self._operation = operation
        functools.update_wrapper(self, operation)  # type: ignore[arg-type]

    def __get__(self, instance: Any, owner: type) -> Callable[P, T]:
        if instance is None:
            return self  # type: ignore[return-value]

        @functools.wraps(self._operation)
        def call(*args: P.args, **kwargs: P.kwargs) -> T:
            return run(self._operation(instance._twin, *args, **kwargs))

        return call


class Iterates(Generic[P, T]):
    """Like ``Blocks``, for an asynchronous iterator."""

    def __init__(self, operation: Callable[Concatenate[Any, P], AsyncIterator[T]]) -> None:
        self._operation = operation

    def __get__(self, instance: Any, owner: type) -> Callable[P, Generator[T, None, None]]:
        if instance is None:
            return self  # type: ignore[return-value]

        @functools.wraps(self._operation)
        def call(*args: P.args, **kwargs: P.kwargs) -> Generator[T, None, None]:
            return _iterate(self._operation(instance._twin, *args, **kwargs))

        return call


class Wraps(Generic[P, T]):
    """Like ``Blocks``, for a method that returns an asynchronous object. ``wrap`` gives that its blocking form."""

    def __init__(self, operation: Callable[Concatenate[Any, P], Twin], wrap: Callable[[Twin], T]) -> None:
        self._operation: Callable[Concatenate[Any, P], Any] = operation
        self._wrap: Callable[[Any], T] = wrap

    def __get__(self, instance: Any, owner: type) -> Callable[P, T]:
        if instance is None:
            return self  # type: ignore[return-value]

        @functools.wraps(self._operation)
        def call(*args: P.args, **kwargs: P.kwargs) -> T:
            return self._wrap(self._operation(instance._twin, *args, **kwargs))

        return call


def _iterate(found: AsyncIterator[T]) -> Generator[T, None, None]:
    try:
        while True:
            yield run(found.__anext__())
    except StopAsyncIteration:
        return
    finally:
        if isinstance(found, AsyncGenerator):
            run(found.aclose())


class Kv:
    """Also works like a dict: ``client.kv["app/dsn"]``, ``client.kv["a"] = "1"``, ``del client.kv["a"]``. Iterating
    over it yields all keys.
    """

    def __init__(self, twin: AsyncKv) -> None:
        self._twin = twin

    get = Blocks(AsyncKv.get)
    entry = Blocks(AsyncKv.entry)
    put = Blocks(AsyncKv.put)
    cas = Blocks(AsyncKv.cas)
    delete = Blocks(AsyncKv.delete)
    delete_all = Blocks(AsyncKv.delete_all)
    list = Blocks(AsyncKv.list)
    keys = Blocks(AsyncKv.keys)
    iter_entries = Iterates(AsyncKv.iter_entries)
    iter_keys = Iterates(AsyncKv.iter_keys)
    history = Blocks(AsyncKv.history)
    plan_undo = Blocks(AsyncKv.plan_undo)
    undo = Blocks(AsyncKv.undo)
    forget = Blocks(AsyncKv.forget)
    watch = Iterates(AsyncKv.watch)

    def __getitem__(self, key: str) -> bytes:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: str, value: Value) -> None:
        self.put(key, value)

    def __delitem__(self, key: str) -> None:
        self.delete(key)

    def __contains__(self, key: str) -> bool:
        return self.entry(key) is not None

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys())


class Recipe:
    """What a thread maintains during a ``with`` block."""

    _twin: AsyncRecipe

    wait = Blocks(AsyncRecipe.wait)

    def __enter__(self) -> Self:
        run(self._twin.__aenter__())
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run(self._twin.__aexit__(kind))


class Registration(Recipe):
    """A service that is kept registered."""

    def __init__(self, twin: AsyncRegistration) -> None:
        self._twin = twin

    report = Blocks(AsyncRegistration.report)


class EphemeralKey(Recipe):
    """A key that is kept bound to a session."""

    def __init__(self, twin: AsyncEphemeralKey) -> None:
        self._twin: AsyncEphemeralKey = twin

    @property
    def held(self) -> bool:
        return self._twin.held


class View(Recipe, Generic[T]):
    """A local copy that is kept current. Threads may share it."""

    def __init__(self, twin: AsyncView[T]) -> None:
        self._twin: AsyncView[T] = twin

    @property
    def value(self) -> T:
        return self._twin.value

    @property
    def staleness_s(self) -> float:
        return self._twin.staleness_s

    @property
    def rollbacks(self) -> int:
        return self._twin.rollbacks

    def watch(self) -> Generator[T, None, None]:
        return _iterate(self._twin.watch())


class Leadership:
    """One term of a leader. A thread cannot be cancelled, so the work has to check ``held`` before each step."""

    def __init__(self, twin: AsyncLeadership) -> None:
        self._twin = twin
        self.token = twin.token

    sleep = Blocks(AsyncLeadership.sleep)

    @property
    def held(self) -> bool:
        return self._twin.held


class Election:
    """A leader election, whose work runs in the thread that campaigns."""

    def __init__(self, twin: AsyncElection, waits: ThreadTransport) -> None:
        self._twin = twin
        self._waits = waits
        self._leadership: AsyncLeadership | None = None

    leader = Blocks(AsyncElection.leader)
    observe = Iterates(AsyncElection.observe)

    def campaign(self, work: Callable[[Leadership], None]) -> None:
        """Calls ``work`` each time that this candidate is elected, until ``cancel``."""

        async def lead(leadership: AsyncLeadership) -> None:
            self._leadership = leadership  # before the check for a cancellation, which ``cancel`` signals first
            await self._waits.pause(0)
            work(Leadership(leadership))

        try:
            with suppress(Stopped):
                run(self._twin.run_terms(lead, self._waits))
        finally:
            run(self._waits.close())

    def cancel(self) -> None:
        """Ends the term and the campaign for good. For the work, or another thread."""
        self._waits.stop()
        if self._leadership is not None:
            self._leadership.end()


class Services:
    def __init__(self, twin: AsyncServices) -> None:
        self._twin = twin

    register = Blocks(AsyncServices.register)
    registered = Wraps(AsyncServices.registered, Registration)
    deregister = Blocks(AsyncServices.deregister)
    report = Blocks(AsyncServices.report)
    names = Blocks(AsyncServices.names)
    find = Blocks(AsyncServices.find)
    watch = Iterates(AsyncServices.watch)


class Acl:
    def __init__(self, twin: AsyncAcl) -> None:
        self._twin = twin

    bootstrap = Blocks(AsyncAcl.bootstrap)
    put_policy = Blocks(AsyncAcl.put_policy)
    create_token = Blocks(AsyncAcl.create_token)
    delete_token = Blocks(AsyncAcl.delete_token)
    tokens = Blocks(AsyncAcl.tokens)


class Session:
    """A session that a thread renews, from ``begin`` to ``end`` or as a ``with`` block."""

    def __init__(self, twin: AsyncSession) -> None:
        self._twin = twin

    begin = Blocks(AsyncSession.begin)
    put = Blocks(AsyncSession.put)
    end = Blocks(AsyncSession.end)

    @property
    def id(self) -> str:
        return self._twin.id

    @property
    def alive(self) -> bool:
        return self._twin.alive

    @property
    def remaining_s(self) -> float:
        return self._twin.remaining_s

    def __enter__(self) -> Session:
        self.begin()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run(self._twin.__aexit__(kind))


class Lock:
    """A lock or a semaphore, as a ``with`` block or by ``acquire`` and ``release``."""

    def __init__(self, twin: AsyncLock) -> None:
        self._twin = twin

    prepare = Blocks(AsyncLock.prepare)
    acquire = Blocks(AsyncLock.acquire)
    release = Blocks(AsyncLock.release)
    remove = Blocks(AsyncLock.remove)

    @property
    def held(self) -> bool:
        """False as soon as the lock is lost."""
        return self._twin.held

    @property
    def session(self) -> str:
        """The id of the session that holds the lock, or waits for it."""
        return self._twin.session

    def __enter__(self) -> Lock:
        run(self._twin.__aenter__())
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run(self._twin.__aexit__(kind))


Semaphore = Lock


class Client:
    """A blocking client; threads may share it. The arguments are those of ``AsyncClient``."""

    def __init__(
        self,
        address: str | Sequence[str] = "",
        token: str = "",
        *,
        datacenter: str = "",
        timeout_s: float = 10.0,
        retry_s: float = 15.0,
        ca_file: FileName = "",
        client_cert: FileName = "",
        client_key: FileName = "",
    ) -> None:
        settings = settings_of(addresses_of(address)[0], token, ca_file, client_cert, client_key)
        self._transport = ThreadTransport(lambda: http.Client(settings))
        self._twin = AsyncClient(
            address, datacenter=datacenter, timeout_s=timeout_s, retry_s=retry_s, transport=self._transport
        )
        self.kv = Kv(self._twin.kv)
        self.services = Services(self._twin.services)
        self.acl = Acl(self._twin.acl)

    close = Blocks(AsyncClient.close)
    transaction = Blocks(AsyncClient.transaction)
    follow = Iterates(AsyncClient.follow)
    fire = Blocks(AsyncClient.fire)
    events = Iterates(AsyncClient.events)
    nodes = Blocks(AsyncClient.nodes)
    leader = Blocks(AsyncClient.leader)
    request = Blocks(AsyncClient.request)
    command_lock = Wraps(AsyncClient.command_lock, Lock)
    ephemeral_key = Wraps(AsyncClient.ephemeral_key, EphemeralKey)
    kv_view = Wraps(AsyncClient.kv_view, View[Mapping[str, Entry]])
    service_view = Wraps(AsyncClient.service_view, View[Sequence[Instance]])

    def election(self, key: str, name: str = "", *, ttl_s: float = TTL_S) -> Election:
        """A leader election, to campaign in or to observe. ``name``: what observers see of this candidate."""
        return Election(self._twin.election(key, name, ttl_s=ttl_s), self._transport.sibling())

    def lock(
        self, key: str, value: Value = b"", *, timeout_s: float | None = None, ttl_s: float = TTL_S,
        on_lost: Callable[[], None] | None = None,
    ) -> Lock:  # fmt: skip
        """A distributed lock: ``with client.lock("deploy"):``. ``on_lost`` is called from another thread."""
        return Lock(self._twin.lock(key, value, timeout_s=timeout_s, ttl_s=ttl_s, on_lost=on_lost))

    def semaphore(
        self, key: str, limit: int, *, timeout_s: float | None = None, ttl_s: float = TTL_S,
        on_lost: Callable[[], None] | None = None,
    ) -> Lock:  # fmt: skip
        """Like ``lock``, for up to ``limit`` holders."""
        return Lock(self._twin.semaphore(key, limit, timeout_s=timeout_s, ttl_s=ttl_s, on_lost=on_lost))

    def session(self, name: str = "", *, ttl_s: float = TTL_S, delete: bool = False) -> Session:
        """A session that renews itself. ``delete``: its keys are deleted when it ends."""
        return Session(self._twin.session(name, ttl_s=ttl_s, delete=delete))

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
