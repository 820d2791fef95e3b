"""Agent caching: reads with ``?cached``. HTTP reference, "Parameters of reads".

A server has the whole state in memory, and replication keeps it fresh: that is its cache. A repeated request is served
from it as a stale read, and ``X-Cache`` reports a hit. Only for prepared queries are the responses themselves cached.
"""

from __future__ import annotations

from collections.abc import Hashable

from pyconsul.state.cache import Cache
from pyconsul.system.clock import Clock

REQUESTS_MAX = 10_000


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
    SECONDS_MAX = 3 * 24 * 3600.0

    def __init__(self, clock: Clock) -> None:
        self._now = clock.monotonic
        self._cache: Cache[tuple[bytes, float]] = Cache(self.BYTES_MAX)

    def find(self, key: Hashable, version: Hashable, max_age: float) -> tuple[bytes, float] | None:
        """The body and its age in seconds."""
        body, created = self._cache.find(key, version) or (b"", 0.0)
        age = self._now() - created
        return (body, age) if body and age < min(max_age, self.SECONDS_MAX) else None

    def put(self, key: Hashable, version: Hashable, body: bytes) -> None:
        self._cache.put(key, version, (body, self._now()), len(body) + len(repr(key)))


def cache_head(hit: bool, age_ms: int) -> bytes:
    """The headers ``X-Cache`` and ``Age``."""
    return b"X-Cache: HIT\r\nAge: %d\r\n" % (age_ms // 1000) if hit else b"X-Cache: MISS\r\n"
