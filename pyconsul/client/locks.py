"""Locks, semaphores and elections, by the recipes of Consul's own client, so that all exclude each other.

A lock is a key that a session has acquired; a semaphore is a key with the list of its holders, changed by compare and
set, and one key per contender beside it. Both mark their keys by flags, so that one kind refuses the other's.
"""

from __future__ import annotations

import json
import math
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import AnswerError, ClientError, StatusError
from pyconsul.client.kv import Value, encoded, entry_of
from pyconsul.client.requests import WAIT_S, Requests, objects
from pyconsul.client.sessions import RETRY_S, TTL_S, AsyncSession, hidden_behind
from pyconsul.client.transport import Helper, Query, Transport

LOCK_FLAGS = 0x2DDCCBC058A50C18
SEMAPHORE_FLAGS = 0xE0F69A2BAA414DE0
"""Consul's marks, in the flags of the keys."""

REFUSED_PAUSE_S = 1.0
"""Between two attempts while a lock-delay goes on, after a holder that was lost."""


class NotAcquired(ClientError, TimeoutError):
    """The time was over before the lock was free. It is a TimeoutError, too."""


class ConflictError(ClientError):
    """The key is used for something else."""


class InUseError(ClientError):
    """Somebody else uses the lock, so it is not removed."""


class AsyncLock:
    """One holder at a time. ``value``: what the key says meanwhile.

    ``held`` becomes False when the lock is lost, for example because no server can be reached; ``on_lost`` is called
    then, from another thread in the blocking client. ``timeout_s``: how long ``async with`` waits; None: for ever.
    """

    KIND = "lock"
    DELETES = False
    """Whether the keys that the session has locked go with it."""

    def __init__(
        self, requests: Requests, key: str, value: Value = b"", *, timeout_s: float | None = None,
        ttl_s: float = TTL_S, on_lost: Callable[[], None] | None = None, session_name: str = "",
        errors_max: float = math.inf,
    ) -> None:  # fmt: skip
        """``errors_max``: how many errors in a row are borne while the lock is held, at most for ``ttl_s``."""
        self.key = key
        self._requests = requests
        self._value = encoded(value)
        self._timeout_s = timeout_s
        self._ttl_s = ttl_s
        self._on_lost = on_lost
        self._session_name = session_name or f"{self.KIND} {key}"
        self._errors_max = errors_max
        self._limit = 1
        self._session = AsyncSession(requests)
        self._watcher: Helper | None = None
        self._acquiring = self._releasing = self._holds = False
        self._changing = threading.Lock()

    @property
    def held(self) -> bool:
        return self._holds and self._session.alive

    @property
    def session(self) -> str:
        """The id of the session that holds the lock, or waits for it."""
        return self._session.id

    async def __aenter__(self) -> AsyncLock:
        if not await self.acquire(self._timeout_s):
            raise NotAcquired(f"{self.key} was not free within {self._timeout_s:g} s")
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        with hidden_behind(kind):
            await self.release()

    async def prepare(self) -> None:
        """Begins the session, which ``acquire`` does otherwise: for those who interrupt the wait and not this."""
        self._session = AsyncSession(
            self._requests, self._session_name, self._ttl_s, delete=self.DELETES, on_lost=self._lose
        )
        await self._session.begin()

    async def acquire(self, timeout_s: float | None = None) -> bool:
        """Returns False when the time is over. Raises ConflictError if the key is used for something else.

        Threads and tasks need an object each: RuntimeError is raised if this one has the lock already, or waits for it.
        """
        with self._changing:
            if self._acquiring or self._releasing or self.held:
                raise RuntimeError(f"{self.key} is held or waited for already, by this same object: make another one")
            self._acquiring = True
        try:
            return await self._acquire(timeout_s)
        finally:
            self._acquiring = False

    async def _acquire(self, timeout_s: float | None) -> bool:
        transport = self._requests.transport
        deadline = math.inf if timeout_s is None else transport.now() + timeout_s
        try:
            if not self._session.alive:
                await self.prepare()
            self._holds = await self._take_until(deadline)
            if self._holds:
                self._watcher = transport.beside(self._watch)
            else:
                await self._session.end()
        except BaseException:
            self._gives_up()
            with suppress(ClientError):  # it ends by its TTL then
                await self._session.end()
            raise
        return self._holds

    async def _take_until(self, deadline: float) -> bool:
        transport = self._requests.transport
        index, wait_s = 0, WAIT_S
        while True:
            answer = await self._requests.changed(*self._watched, index, min(wait_s, deadline - transport.now()))
            free = len(self._holders(answer)[1] - {self._session.id}) < self._limit
            if free and not self._session.alive:  # it ended while this waited, perhaps without a leader
                with suppress(ClientError):
                    await self._session.end()
                await self.prepare()
            if free and await self._take(answer):
                return True
            if transport.now() >= deadline:
                return False
            # When a free lock is refused, somebody was quicker, which shows at once, or its lock-delay goes on.
            index, wait_s = max(answer.index, 1), REFUSED_PAUSE_S if free else WAIT_S

    async def release(self) -> None:
        """Gives the lock back. One that was lost is left to its next holder."""
        self._releasing = True  # its session is not for the next one
        try:
            self._gives_up()
            if self._watcher is not None:
                await self._watcher.stop()
            if self._session.alive:
                await self._give_back()
        finally:
            try:
                await self._session.end()
            finally:
                self._releasing = False

    async def remove(self) -> None:
        """Deletes the key, if there is one. Raises InUseError if somebody holds the lock."""
        index, holders = self._holders(await self._requests.read(*self._watched))
        if index:
            query = (("cas", str(index)),)
            if (
                holders
                or (await self._requests.send("DELETE", f"/v1/kv/{self._marked}", query)).body.strip() != b"true"
            ):
                raise InUseError(f"{self.key}: {self.KIND} in use")

    async def _watch(self, transport: Transport) -> None:
        """Notices that somebody else has the lock, or nobody."""
        requests = self._requests.beside(transport, self._ttl_s / 3)
        index = errors = 0
        while self.held:
            try:
                answer = await requests.changed(*self._watched, index, self._ttl_s / 3)
            except ClientError as error:
                errors += 1
                refused = isinstance(error, StatusError) and error.code < 500
                if refused or errors > self._errors_max:
                    break
                await transport.pause(RETRY_S)
                continue
            if not self._is_holder(answer):
                break
            index, errors = max(answer.index, 1), 0
        self._lose()

    def _lose(self) -> None:
        """Called by the session and by the watch, in the blocking client from two threads."""
        if self._gives_up() and self._on_lost is not None:
            self._on_lost()

    def _gives_up(self) -> bool:
        """Whether it was held until now."""
        with self._changing:
            held, self._holds = self._holds, False
        return held

    # What semaphores do in another way

    @property
    def _marked(self) -> str:
        """The key that shows by its flags what it is for."""
        return self.key

    @property
    def _watched(self) -> tuple[str, Query]:
        return f"/v1/kv/{self.key}", (("consistent", ""),)

    def _holders(self, answer: Answer) -> tuple[int, set[str]]:
        """When the marked key was last changed, 0 if there is none, and the sessions that hold the lock."""
        pair = _checked(objects(answer), self._marked, LOCK_FLAGS, self.KIND)
        return (
            (0, set()) if pair is None else (pair["ModifyIndex"], {pair["Session"]} if pair.get("Session") else set())
        )

    def _is_holder(self, answer: Answer) -> bool:
        """As long as the session has the key, whatever somebody writes there."""
        return any(each["Key"] == self.key and each.get("Session") == self._session.id for each in objects(answer))

    async def _take(self, answer: Answer) -> bool:
        return await self._put(self.key, self._value, ("acquire", self._session.id), LOCK_FLAGS)

    async def _give_back(self) -> None:
        await self._put(self.key, self._value, ("release", self._session.id), LOCK_FLAGS)

    async def _put(self, key: str, value: bytes, condition: tuple[str, str], flags: int) -> bool:
        query = (condition, ("flags", str(flags)))
        return (await self._requests.send("PUT", f"/v1/kv/{key}", query, value)).body.strip() == b"true"


class AsyncSemaphore(AsyncLock):
    """Up to ``limit`` holders, who must all name the same limit. ``key`` is a prefix, below which the holders stand."""

    KIND = "semaphore"
    DELETES = True

    def __init__(self, requests: Requests, key: str, limit: int, **more: Any) -> None:
        """``more``: as for a lock."""
        super().__init__(requests, key.rstrip("/"), **more)
        self._limit = limit

    @property
    def _marked(self) -> str:
        return f"{self.key}/.lock"

    @property
    def _watched(self) -> tuple[str, Query]:
        return f"/v1/kv/{self.key}/", (("recurse", ""), ("consistent", ""))

    def _holders(self, answer: Answer) -> tuple[int, set[str]]:
        pairs = objects(answer)
        pair = _checked(pairs, self._marked, SEMAPHORE_FLAGS, self.KIND)
        if pair is None:
            return 0, set()
        try:
            content = json.loads(entry_of(pair).value)
            limit, named = int(content["Limit"]), set(content["Holders"] or ())
        except (ValueError, KeyError, TypeError) as error:
            raise AnswerError(f"the key {self._marked} does not hold a semaphore") from error
        if limit != self._limit:
            raise ConflictError(f"semaphore limit conflict (lock: {limit}, local: {self._limit})")
        return pair["ModifyIndex"], named & {each.get("Session") for each in pairs}

    def _is_holder(self, answer: Answer) -> bool:
        try:
            return self._session.id in self._holders(answer)[1]
        except ClientError:  # somebody has overwritten the list
            return False

    async def _take(self, answer: Answer) -> bool:
        await self._put(f"{self.key}/{self._session.id}", b"", ("acquire", self._session.id), SEMAPHORE_FLAGS)
        return await self._change(answer, {*self._holders(answer)[1], self._session.id})

    async def _give_back(self) -> None:
        while True:
            answer = await self._requests.read(*self._watched)
            holders = self._holders(answer)[1]
            if self._session.id not in holders or await self._change(answer, holders - {self._session.id}):
                break
        await self._requests.send("DELETE", f"/v1/kv/{self.key}/{self._session.id}")

    async def _change(self, answer: Answer, holders: set[str]) -> bool:
        content = json.dumps({"Limit": self._limit, "Holders": dict.fromkeys(sorted(holders), True)})
        return await self._put(self._marked, content.encode(), ("cas", str(self._holders(answer)[0])), SEMAPHORE_FLAGS)


def __getattr__(name: str) -> Any:
    """The locks that pyconsul 0.1.0 had here."""
    if name in ("Holder", "Lock", "Semaphore"):
        from pyconsul.client import holders

        return getattr(holders, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def _checked(pairs: Sequence[dict[str, Any]], key: str, flags: int, kind: str) -> dict[str, Any] | None:
    """The pair of this key. Raises ConflictError if it is used for something else."""
    pair = next((each for each in pairs if each["Key"] == key), None)
    if pair is not None and pair.get("Flags") != flags:
        raise ConflictError(f"Existing key does not match {kind} use")
    return pair
