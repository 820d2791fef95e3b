"""Parses and caches the query strings of URLs. See docs/reference/http/conventions.md, "Query strings"."""

import re
from collections import deque
from collections.abc import Collection
from urllib.parse import quote_plus

import msgspec

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.codec.percent import is_malformed, unescape
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.server.backend import ReadMode

PARAMETERS_MAX = 10_000

OPTION_PARAMETERS = frozenset(
    (b"cached", b"consistent", b"index", b"leader", b"max_stale", b"pretty", b"stale", b"token", b"wait")
)
"""Parameters that say how to respond, not which data to select."""

_WAIT = re.compile(rb"((?:^|&)wait=)([^&]*)")


class ReadOptions(msgspec.Struct, frozen=True, gc=False):
    """The consistency mode and the blocking parameters of a read.

    If ``index`` is 0, the read does not block. If ``wait_ns`` is 0 or less, the default wait time applies.
    """

    mode: ReadMode = ReadMode.DEFAULT
    index: int = 0
    wait_ns: int = 0


DEFAULT_OPTIONS = ReadOptions()


class Query:
    """A parsed query string. If a parameter is repeated, the first value counts."""

    __slots__ = ("_first", "cached", "datacenter", "options", "pairs", "pretty", "selectors")

    def __init__(self, pairs: list[tuple[bytes, bytes]], options: ReadOptions | None = None) -> None:
        self.pairs = pairs
        self.options = options
        """The cached result of ``read_options``, set only if that result depends on the query string alone."""
        self.selectors = tuple([pair for pair in pairs if pair[0] not in OPTION_PARAMETERS])
        """The parameters that select the data. They are part of cache keys."""
        self._first: dict[str, bytes] = {}
        for name, value in pairs:
            # Lossy decoding is harmless, because handlers look up only ASCII names.
            self._first.setdefault(name.decode("utf-8", "replace"), value)
        self.datacenter = self.get("datacenter") or self.get("dc")
        """The requested datacenter. An empty name means the local datacenter."""
        self.pretty = "pretty" in self._first
        self.cached = "cached" in self._first

    @classmethod
    def parse(cls, raw: bytes) -> Query:
        """Parses a raw query string.

        Raises DecodeError for a semicolon or an invalid escape, and CallerError for too many parameters.
        """
        if raw.find(b";") >= 0:
            raise DecodeError("invalid semicolon in the query: write it as %3B, or separate parameters with &")
        if is_malformed(raw):
            raise DecodeError("invalid URL escape in the query: write a percent sign as %25")
        if raw.count(b"&") >= PARAMETERS_MAX:
            raise CallerError(f"More than {PARAMETERS_MAX} query parameters")
        pairs = []
        for piece in raw.replace(b"+", b" ").split(b"&"):
            name, _, value = piece.partition(b"=")
            if name:
                pairs.append((unescape(name), unescape(value)))
        return cls(pairs)

    def __contains__(self, name: str) -> bool:
        return name in self._first

    @property
    def names(self) -> Collection[str]:
        return self._first.keys()

    def __bool__(self) -> bool:
        return bool(self.pairs)

    def raw(self, name: str) -> bytes:
        """Returns a parameter's value as bytes, or b"" if the parameter is missing."""
        return self._first.get(name, b"")

    def get(self, name: str) -> str:
        """Returns a parameter's value as text, or "" if the parameter is missing."""
        value = self._first.get(name)
        return to_text(value) if value else ""

    def all(self, name: str) -> list[str]:
        """Returns all values of a repeated parameter."""
        encoded_name = name.encode()
        return [to_text(value) for key, value in self.pairs if key == encoded_name]

    def encoded(self) -> str:
        """Returns the parameters as a form-encoded query string, sorted by name."""
        ordered = sorted(self.pairs, key=lambda pair: pair[0])
        return "&".join(f"{quote_plus(name)}={quote_plus(value)}" for name, value in ordered)


NO_QUERY = Query([])


def wait_of(target: bytes) -> float:
    """Returns the ``wait`` parameter of a request target in seconds, or 0 if it is missing or invalid."""
    found = _WAIT.search(target.partition(b"?")[2])
    try:
        return max(0.0, parse_duration(to_text(unescape(found[2]))) / SECOND) if found else 0.0
    except DecodeError:
        return 0.0


def with_less_wait(target: bytes, seconds: float) -> bytes:
    """Returns the request target with its ``wait`` parameter reduced by ``seconds``.

    A blocking query that is retried after that time then still ends when its client expects.
    """
    wait = wait_of(target)
    if not wait:
        return target
    path, _, query = target.partition(b"?")
    return path + b"?" + _WAIT.sub(rb"\g<1>%dms" % max(1, 1000 * (wait - seconds)), query, count=1)


class QueryCache:
    """A cache of parsed query strings that many requests have in common.

    It keeps two kinds. Query strings without values, such as ``recurse`` or ``raw&consistent``, are few. The most
    recent ones with ``index`` repeat because all clients that one change wakes send the same next request, and so
    do those with only a ``ttl``. A query string with a token is never cached.
    """

    ENTRIES_MAX = 64
    """The maximum number of cached query strings with values, and likewise of those without values."""
    QUERY_BYTES_MAX = 256

    def __init__(self) -> None:
        self._cache: dict[bytes, Query] = {}
        self._with_values: deque[bytes] = deque()
        self.find = self._cache.get
        """Returns the cached query for a raw query string, or None."""

    def keep(self, raw: bytes, query: Query) -> None:
        """Caches a parsed query string if it is likely to be repeated. ``raw`` must not be in the cache yet."""
        if not query or len(raw) > self.QUERY_BYTES_MAX or "token" in query:
            return
        if "index" in query or (raw.startswith(b"ttl=") and b"&" not in raw):
            if len(self._with_values) == self.ENTRIES_MAX:
                del self._cache[self._with_values.popleft()]
            self._with_values.append(raw)
            self._cache[raw] = query
        elif b"=" not in raw and len(self._cache) - len(self._with_values) < self.ENTRIES_MAX:
            self._cache[raw] = query
