"""Reads with ``?cached``: the headers, and what a server does for its own datacenter.

See docs/reference/agent-cache.md, "Cached reads".

A server has the whole state in memory, and replication keeps it fresh: that is its cache. A repeated request is served
from it as a stale read, and ``X-Cache`` reports a hit. Only the responses of prepared queries are kept.
For all that comes from elsewhere there is agent_cache.py.
"""

from __future__ import annotations

import math
import re
from collections.abc import Hashable
from typing import NamedTuple

from pyconsul.errors import CallerError
from pyconsul.state.cache import Cache
from pyconsul.system.clock import Clock

REQUESTS_MAX = 10_000
AGE_SECONDS_MAX = 3 * 24 * 3600.0
"""Of a response that is not refreshed."""

FILLS_CACHE = b"Fills-Cache"
"""Header of a stale read that should be current if there is a leader. Format 4; older servers ignore it."""

_is_integer = re.compile(r"[+-]?[0-9]+").fullmatch
_directives = re.compile(r",\s*+((?:max-age|must-revalidate|stale-if-error)[^,]*)").findall


class CacheControl(NamedTuple):
    """The oldest acceptable cached response, in seconds: in general (0: revalidate), and if the fetch fails."""

    max_age: float = math.inf
    stale_if_error: float = 0.0


def parse_cache_control(header: str) -> CacheControl:
    """Raises CallerError for a bad number."""
    max_age, stale_if_error = CacheControl()
    for directive in _directives("," + header.lower()):
        name, has_value, number = directive.strip().partition("=")
        if has_value and name in ("max-age", "stale-if-error") and not _is_integer(number):
            raise CallerError("Invalid Cache-Control header.")
        if name == "must-revalidate":
            max_age = 0
        elif has_value and name == "max-age":
            max_age = min(max_age, float(number))
        elif has_value and name == "stale-if-error":
            stale_if_error = float(number)
    return CacheControl(max_age, stale_if_error)


class SeenRequests:
    """Hashes of the cache keys of recent requests. The oldest are evicted first."""

    __slots__ = ("_hashes",)

    def __init__(self) -> None:
        self._hashes: dict[int, None] = {}

    def is_repeated(self, key: Hashable) -> bool:
        """Records the key, and returns whether it was seen before."""
        hashed = hash(key)
        if hashed in self._hashes:
            return True
        if len(self._hashes) >= REQUESTS_MAX:
            del self._hashes[next(iter(self._hashes))]
        self._hashes[hashed] = None
        return False


class ResponseCache:
    """Response bodies with their creation time, by request and permissions."""

    BYTES_MAX = 2 * 1024 * 1024

    def __init__(self, clock: Clock) -> None:
        self._now = clock.monotonic
        self._cache: Cache[tuple[bytes, float, bool]] = Cache(self.BYTES_MAX)

    def find(self, key: Hashable, version: Hashable) -> tuple[bytes, float, bool] | None:
        """The body, its age in seconds, and whether it came from a remote datacenter."""
        body, created, is_remote = self._cache.find(key, version) or (b"", 0.0, False)
        age = self._now() - created
        return (body, age, is_remote) if body and age < AGE_SECONDS_MAX else None

    def put(self, key: Hashable, version: Hashable, body: bytes, is_remote: bool) -> None:
        self._cache.put(key, version, (body, self._now(), is_remote), len(body) + len(repr(key)))
