"""The agent's cache of responses from elsewhere: the servers for a client agent, remote datacenters for a server.

It serves ``?cached``, ``dns_config.use_cache`` and Connect, also during an outage: docs/reference/agent-cache.md.
Its readers are cached_requests.py, cached_connect.py and agent/cached_lookups.py.

An entry is a response body. It is fetched through the agent's own API, with ``stale`` in place of ``cached``, so
forwarding, ``?dc=`` and ACLs need no second implementation.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from contextlib import aclosing, suppress
from functools import partial
from itertools import chain
from typing import Any, NamedTuple, TypeVar, cast
from urllib.parse import quote, urlencode

from msgspec.structs import replace

from pyconsul.api.blocking import Wake, buffered, response_of
from pyconsul.api.cache.cached import AGE_SECONDS_MAX, FILLS_CACHE, CacheControl
from pyconsul.api.catalog.health_stream import SUBSCRIBE, read_stream
from pyconsul.api.context import Api
from pyconsul.api.errors import error_response
from pyconsul.api.limits import RateLimit
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import NoLeaderError, RpcError
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response, StreamedResponse
from pyconsul.net.http.response_info import STREAMING, ResponseInfo
from pyconsul.system.failures import call_each, reported_as
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

T = TypeVar("T")

ENTRIES_MAX = 4096
EMPTY_ENTRIES_MAX = 256
"""A server looks at the query for a missing node again after each change of any node or service."""
VITAL_ENTRIES_MAX = 1024
BYTES_MAX = 128 * 1024 * 1024
COPIES = 3
"""Of a body: as it is, as rows of the stream, and what is derived from it."""

IDLE_SECONDS = 20 * 60.0
"""An entry that nobody has read for so long is kept, but no longer refreshed."""
VITAL_IDLE_SECONDS = 72 * 3600.0
"""A vital entry that nobody has read for so long is dropped."""
PATIENCE_SECONDS = 1.0
"""How long a read waits for a fetch if an older result will do."""
RETRY = RetryPolicy(1.0, 8.0, jitter=0.5)
"""The backoff after fetches that failed, or that returned at once with nothing new."""

log = logging.getLogger("agent.cache")


class CacheKey(NamedTuple):
    """A read. ``refreshes``: it supports blocking queries, which keep it fresh. ``client``: the address that the result
    may depend on. ``translated``: with WAN addresses, whatever ``translate_wan_addrs`` is now.

    ``vital``: Connect services need it for each connection, and an old result may let the wrong one in. It is refreshed
    as long as it is kept, whatever the rate limits, each fetch sees all earlier writes if there is a leader, and it is
    evicted last.
    """

    path: bytes
    parameters: tuple[tuple[bytes, bytes], ...]
    token: str
    refreshes: bool = True
    client: str = ""
    translated: bool = False
    vital: bool = False


class CachedResult:
    """A successful response."""

    __slots__ = ("_derived", "body", "head", "index", "info")

    def __init__(self, body: bytes, head: bytes, info: ResponseInfo) -> None:
        self.body, self.head, self.info, self.index = body, head, info, info.index or 0
        self._derived: dict[Hashable, asyncio.Future[Any]] = {}

    async def derived(self, name: Hashable, make: Callable[[bytes], Awaitable[T]]) -> T:
        """What ``make`` gives for the body. All readers share it. After an exception, the next one tries again."""
        made = self._derived.get(name)
        if made is None or (made.done() and made.exception() is not None):
            made = self._derived[name] = asyncio.ensure_future(make(self.body))
        return cast(T, made.result() if made.done() else await asyncio.shield(made))


class CacheEntry:
    """``error``: of the last fetch, if that failed. ``valid_at``: until when the result is known to have been current;
    None while it is being refreshed. ``checked_at``: when the token last was; None while a stream sees to that.
    ``is_borrowed``: the result was fetched for another client's address, and only serves during an outage.
    """

    def __init__(self, key: CacheKey, rate: RateLimit | None) -> None:
        self.key = key
        self.rate = rate
        self.result: CachedResult | None = None
        self.is_borrowed = self.wants_current = False
        self.error: Response | None = None
        self.valid_at: float | None = None
        self.checked_at: float | None = None
        self.read_at = 0.0
        self.size = 0
        self.task: asyncio.Task[None] | None = None
        self.is_blocked = self.has_outcome = False
        """Whether the task waits for a change, and whether it has had a result or an error."""
        self.watchers: dict[Wake, None] = {}


class Found(NamedTuple):
    """``age``: in seconds; None if the result was fetched for this read."""

    entry: CacheEntry
    result: CachedResult
    age: float | None


class CacheWatch:
    """A ``WatchHandle``. Once cancelled, it no longer refers to its reader, so no reference cycle remains."""

    def __init__(self, cancel: Callable[[], None]) -> None:
        self._cancel: Callable[[], None] | None = cancel

    def cancel(self) -> None:
        cancel, self._cancel = self._cancel, None
        if cancel is not None:
            cancel()


class AgentCache:
    """``send`` handles a request without the cache, and with or without ``translate_wan_addrs``."""

    def __init__(self, api: Api, send: Callable[[Request, bool], Answer]) -> None:
        self._api = api
        self._now = api.clock.monotonic
        self._send = send
        self._entries: OrderedDict[CacheKey, CacheEntry] = OrderedDict()
        """The least recently read first."""
        self._empty: dict[CacheKey, None] = {}
        """These are evicted first, because anybody can ask for any number of names that do not exist."""
        self._vital: OrderedDict[CacheKey, None] = OrderedDict()
        """The least recently read first."""
        self.size = 0
        self._tasks = Tasks(reported_as("refreshing the cache"))
        self.stop = self._tasks.stop

    def __len__(self) -> int:
        return len(self._entries)

    async def get(
        self, key: CacheKey, control: CacheControl, *, patient: bool, current: bool = False
    ) -> Found | Response:
        """The result, or the error response.

        ``control`` applies to reads that are not refreshed. ``patient``: it waits for the fetch of such a read even if
        ``stale-if-error`` would allow the old result. ``current``: a fetch for this read sees all earlier writes.
        """
        entry = self._entry(key)
        is_fresh = entry.result is not None and self._is_fresh(entry, control)
        if entry.result is not None and is_fresh and not entry.is_borrowed:
            self._check_token(entry)
            return Found(entry, entry.result, self.age(entry))
        will_do = entry.result is not None and (key.refreshes or is_fresh)
        may_be_old = will_do or (entry.result is not None and self.age(entry) < control.stale_if_error)
        outcome, entry.wants_current = asyncio.Event(), current
        watch = self.watch(entry, outcome.set)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(PATIENCE_SECONDS if will_do or (may_be_old and not patient) else None):
                    await outcome.wait()
        finally:
            watch.cancel()
        if entry.result is not None and outcome.is_set() and entry.error is None:
            return Found(entry, entry.result, None)
        if entry.result is not None and may_be_old:
            return Found(entry, entry.result, self.age(entry))
        assert entry.error is not None
        return entry.error

    def age(self, entry: CacheEntry) -> float:
        return 0.0 if entry.valid_at is None else self._now() - entry.valid_at

    def watch(self, entry: CacheEntry, wake: Wake) -> CacheWatch:
        """Calls ``wake`` after each result or error. Until ``cancel``, even an evicted entry is fetched."""
        entry.watchers[wake] = None
        if entry.task is None:
            entry.has_outcome = False
            self._start(entry)

        def cancel() -> None:
            entry.watchers.pop(wake, None)
            entry.read_at = self._now()
            self._stop_if_unused(entry)

        return CacheWatch(cancel)

    def _is_fresh(self, entry: CacheEntry, control: CacheControl) -> bool:
        if entry.key.refreshes:
            return entry.task is not None and entry.has_outcome
        return self.age(entry) < min(control.max_age, AGE_SECONDS_MAX)

    def _check_token(self, entry: CacheEntry) -> None:
        """A blocking query does not return when permissions change, so it is repeated after the token TTL.

        The reader does not wait for that. The entry reveals nothing new: each change was authorized when it was sent.
        """
        acl = self._api.config.acl
        is_due = entry.checked_at is not None and self._now() - entry.checked_at >= acl.token_ttl_seconds
        if is_due and (acl.enabled or entry.key.token) and (entry.task is None or entry.is_blocked):
            self._start(entry)

    # Entries

    def _entry(self, key: CacheKey) -> CacheEntry:
        entry = self._entries.get(key)
        if entry is None:
            rate, burst = self._api.config.cache_entry_fetch_rate, self._api.config.cache_entry_fetch_max_burst
            limit = RateLimit(rate, burst, self._now()) if 0 < rate < math.inf and not key.vital else None
            entry = self._entries[key] = CacheEntry(key, limit)
            if key.vital:
                self._vital[key] = None
            if key.client:
                self._borrow(entry)
            self._resize(entry, 0 if entry.result is None else len(entry.result.body))
        else:
            self._entries.move_to_end(key)
            if key.vital:
                self._vital.move_to_end(key)
        entry.read_at = self._now()
        return entry

    def _borrow(self, entry: CacheEntry) -> None:
        key = entry.key
        for other in reversed(self._entries.values()):
            if other.key.path == key.path and other.result is not None and other.key._replace(client=key.client) == key:
                entry.result, entry.valid_at, entry.is_borrowed = other.result, other.valid_at, True
                return

    def _is_kept(self, entry: CacheEntry) -> bool:
        return self._entries.get(entry.key) is entry

    def _resize(self, entry: CacheEntry, body_bytes: int) -> None:
        size = COPIES * body_bytes + len(repr(entry.key))
        self.size += size - entry.size
        entry.size = size
        if size > BYTES_MAX // 2:
            self._evict(entry)
        while self.size > BYTES_MAX or len(self._entries) > ENTRIES_MAX or len(self._empty) > EMPTY_ENTRIES_MAX:
            keys = chain(self._empty, (key for key in self._entries if not key.vital), self._vital)
            self._evict(self._entries[next(keys)])
        if len(self._vital) > VITAL_ENTRIES_MAX:
            self._evict(self._entries[next(iter(self._vital))])

    def _evict(self, entry: CacheEntry) -> None:
        if self._is_kept(entry):
            del self._entries[entry.key]
            self._empty.pop(entry.key, None)
            self._vital.pop(entry.key, None)
            self.size -= entry.size
        self._stop_if_unused(entry)

    def _stop_if_unused(self, entry: CacheEntry) -> None:
        if entry.task is not None and not entry.watchers and not self._is_kept(entry):
            entry.task.cancel()
            entry.task = None

    def _store(self, entry: CacheEntry, result: CachedResult) -> None:
        body = result.body
        if entry.result is None or (entry.result.body, entry.result.info) != (body, result.info):
            entry.result = result
        entry.error, entry.is_borrowed = None, False
        entry.valid_at = None if entry.key.refreshes else self._now()
        entry.checked_at = None if result.info.backend == STREAMING else self._now()
        if self._is_kept(entry):
            self._empty.pop(entry.key, None)
            if body in (b"[]", b"null"):
                self._empty[entry.key] = None
            self._resize(entry, len(body))
        self._announce(entry)

    def _fail(self, entry: CacheEntry, error: Response) -> None:
        """A result outlasts an outage, but no refusal, such as that of a deleted token."""
        log.debug("Cannot fetch a cached read", extra=pairs(path=to_text(entry.key.path), error=to_text(error.body)))
        entry.error, entry.checked_at = error, self._now()
        self._start_aging(entry)
        if error.status < 500 and error.status != 429:
            entry.result = None
        if entry.result is None:
            self._evict(entry)
        self._announce(entry)

    def _start_aging(self, entry: CacheEntry) -> None:
        if entry.valid_at is None:
            entry.valid_at = self._now()

    def _announce(self, entry: CacheEntry) -> None:
        entry.has_outcome = True
        call_each(list(entry.watchers))

    # Fetching

    def _start(self, entry: CacheEntry) -> None:
        if entry.task is not None:
            entry.task.cancel()
        entry.is_blocked = False
        entry.task = self._tasks.supervise("cache refresh", partial(self._refresh, entry), log)

    async def _refresh(self, entry: CacheEntry) -> None:
        """A stream that ends or loses its server is reopened at once. A second end within a second backs off."""
        index, failures, was_lost = 0, 0, False
        while True:
            if entry.rate is not None and not entry.rate.take(self._now()):
                await asyncio.sleep(entry.rate.seconds_per_token)
                entry.rate.take(self._now())
            before, began, blocks = entry.result, self._now(), index > 0
            entry.is_blocked = blocks
            try:
                index = await self._fetch(entry, index)
            except Exception as error:
                index = 0
                if isinstance(error, RpcError) and (not was_lost or self._now() - began > RETRY.first_seconds):
                    was_lost = True
                    continue  # the server was lost or left during its response, and the next one is asked
                self._fail(entry, error_response(error))
            entry.is_blocked = False
            idle_seconds = VITAL_IDLE_SECONDS if entry.key.vital else IDLE_SECONDS
            is_idle = not entry.watchers and self._now() - entry.read_at > idle_seconds
            if entry.result is None or not entry.key.refreshes or is_idle:
                break
            has_news = before is None or (before.index, before.body) != (entry.result.index, entry.result.body)
            has_waited = self._now() - began > RETRY.first_seconds
            if entry.error is None and (has_news or (index and not blocks) or has_waited):
                failures = 0
            else:
                failures = 1 if entry.key.vital else failures + 1
                await asyncio.sleep(RETRY.delay(failures, self._api.random))
        entry.task = None
        self._start_aging(entry)
        if entry.key.vital:
            self._evict(entry)

    async def _fetch(self, entry: CacheEntry, index: int) -> int:
        """One request, which blocks unless ``index`` is 0. Returns the index for the next one.

        A server that cannot stream this read ignores ``SUBSCRIBE``, so mixed versions need no negotiation. A stream
        ends after ten minutes, like a blocking query, so that the next request can follow a rebalancing.
        """
        request = _request(entry.key, index)
        if entry.wants_current or entry.key.vital:
            request.headers[FILLS_CACHE], entry.wants_current = b"", False
        response = await response_of(self._send(request, entry.key.translated))
        if response.status != 200:
            self._fail(entry, await buffered(response))
            return 0
        if isinstance(response, StreamedResponse) and response.info.backend == STREAMING:
            entry.is_blocked = False
            try:
                async with aclosing(response.pieces) as pieces:
                    async for at, body in read_stream(pieces):
                        self._store(entry, CachedResult(body, response.head, replace(response.info, index=at)))
            finally:
                self._start_aging(entry)  # the next stream may take long to begin
            return 0
        result = CachedResult((await buffered(response)).body, response.head, response.info)
        if entry.key.vital and entry.result is not None and _is_behind(result, entry.result):
            raise NoLeaderError
        self._store(entry, result)
        return max(1, result.index)


def _is_behind(new: CachedResult, old: CachedResult) -> bool:
    """Whether a server has missed a change. With a leader, a lower index means that the state was replaced."""
    return new.index < old.index and new.info.known_leader is False


def _request(key: CacheKey, index: int) -> Request:
    """Any server may respond, so the cache fills and follows changes without a leader, too."""
    parameters = [*key.parameters, (b"stale", b"")]
    headers = {b"x-consul-token": key.token.encode("utf-8", "surrogateescape")} if key.token else {}
    if key.refreshes:
        parameters += [(b"index", b"%d" % index), (b"wait", b"10m")]
        headers[SUBSCRIBE] = b""
    return Request(b"GET", f"{quote(key.path)}?{urlencode(parameters)}".encode(), headers, peer=key.client)
