"""Response metadata, such as the index and cache status, and its conversion to and from ``X-Consul-*`` headers.

No other module builds these headers.
"""

import json
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any
from urllib.parse import quote_from_bytes, unquote_to_bytes

import msgspec
from msgspec.structs import replace

from pyconsul.errors import DecodeError
from pyconsul.net.http.style import header_value

BLOCKING_QUERY, STREAMING = b"blocking-query", b"streaming"
"""The values of ``ResponseInfo.backend``."""

WARNINGS_MAX = 20
WARNING_CHARACTERS_MAX = 500

_INDEX = b"X-Consul-Index: %d\r\n"
_LEADER = b"X-Consul-Knownleader: %b\r\nX-Consul-Lastcontact: %d\r\n"
_BACKEND = b"X-Consul-Query-Backend: %b\r\n"
_USUAL_READ = _INDEX + _LEADER % (b"true", 0) + _BACKEND % BLOCKING_QUERY
"""The prebuilt headers of the most common read: one served by the leader, or right after contact with the leader."""


class ResponseInfo(msgspec.Struct, frozen=True, gc=False):
    """The metadata that a response sends in headers such as ``X-Consul-Index``. Unset fields produce no header."""

    index: int | None = None
    known_leader: bool | None = None
    last_contact_ms: int = 0
    """The time since the server's last contact with the leader. It is sent whenever ``known_leader`` is not None."""
    backend: bytes = b""
    consistency: str = ""
    filtered_by_acls: bool = False
    cache_hit: bool | None = None
    age_seconds: int = 0
    """The age of a cached result. It is sent in the ``Age`` header if ``cache_hit`` is True."""
    next_after: bytes | None = None
    """The pagination cursor of a key listing: the last key of this page, or None if no more keys follow."""
    content_hash: str = ""
    reason: str = ""
    warnings: tuple[str, ...] = ()
    """Warnings about a successful request, sent in ``X-Pyconsul-Warnings``. Consul's clients ignore that header."""

    def render(self) -> bytes:
        """Returns the metadata as HTTP header lines."""
        index = self.index
        if index is not None and self.known_leader and self.last_contact_ms == 0 and self.backend == BLOCKING_QUERY:
            head = _USUAL_READ % index
        else:
            head = b"" if index is None else _INDEX % index
            if self.known_leader is not None:
                head += _LEADER % (b"true" if self.known_leader else b"false", self.last_contact_ms)
            if self.backend:
                head += _BACKEND % self.backend
        if self.consistency:
            head += b"X-Consul-Effective-Consistency: %b\r\n" % self.consistency.encode()
        if self.cache_hit is not None:
            head += b"X-Cache: HIT\r\nAge: %d\r\n" % self.age_seconds if self.cache_hit else b"X-Cache: MISS\r\n"
        if self.filtered_by_acls:
            head += b"X-Consul-Results-Filtered-By-Acls: true\r\n"
        if self.next_after is not None:
            head += b"X-Consul-Next-After: %b\r\n" % quote_from_bytes(self.next_after).encode()
        if self.content_hash:
            head += b"X-Consul-Contenthash: %b\r\n" % self.content_hash.encode()
        if self.reason:
            head += b"X-Consul-Reason: %b\r\n" % header_value(self.reason)
        if self.warnings:
            head += b"X-Pyconsul-Warnings: %b\r\n" % json.dumps(self.warnings).encode("ascii")
        return head


NO_INFO = ResponseInfo()


def render_agent_settings(default_policy: str, *, translates_addresses: bool) -> bytes:
    """Returns the header lines that report the agent's settings in every API response."""
    translates = b"X-Consul-Translate-Addresses: true\r\n" if translates_addresses else b""
    return b"X-Consul-Default-Acl-Policy: %b\r\n%b" % (default_policy.encode(), translates)


def with_warnings(info: ResponseInfo, warnings: Sequence[str]) -> ResponseInfo:
    """Returns a copy of ``info`` with the warnings, limited in number and length to fit into a header."""
    return replace(info, warnings=tuple(each[:WARNING_CHARACTERS_MAX] for each in warnings[:WARNINGS_MAX]))


def with_cache_status(info: ResponseInfo, age_seconds: float | None) -> ResponseInfo:
    """Returns a copy of ``info`` marked as a cache hit of this age, or as a miss if ``age_seconds`` is None."""
    return replace(info, cache_hit=age_seconds is not None, age_seconds=int(age_seconds or 0))


_INDEX_DIGITS_MAX = 20
_FIELDS: dict[bytes, tuple[str, Callable[[bytes], Any]]] = {
    b"X-Consul-Index": ("index", int),
    b"X-Consul-Knownleader": ("known_leader", b"true".__eq__),
    b"X-Consul-Lastcontact": ("last_contact_ms", int),
    b"X-Consul-Query-Backend": ("backend", bytes),
    b"X-Consul-Effective-Consistency": ("consistency", bytes.decode),
    b"X-Cache": ("cache_hit", b"HIT".__eq__),
    b"Age": ("age_seconds", int),
    b"X-Consul-Results-Filtered-By-Acls": ("filtered_by_acls", b"true".__eq__),
    b"X-Consul-Next-After": ("next_after", unquote_to_bytes),
    b"X-Consul-Contenthash": ("content_hash", bytes.decode),
    b"X-Consul-Reason": ("reason", bytes.decode),
    b"X-Pyconsul-Warnings": ("warnings", lambda value: msgspec.convert(json.loads(value), tuple[str, ...])),
}


def parse_head(head: bytes) -> tuple[bytes, ResponseInfo]:
    """Extracts a ``ResponseInfo`` from the header lines that another agent has sent.

    Returns the remaining header lines and the info. Raises DecodeError for a malformed value.
    """
    before, _, after = head.partition(b"\r\nX-Consul-Index: ")
    index, _, after = after.partition(b"\r\n")
    if not (index.isdigit() and len(index) <= _INDEX_DIGITS_MAX):
        return _parse_lines(head)
    # With the index removed, the headers rarely vary and nearly always hit the cache of `_parse_lines`.
    rest, info = _parse_lines(b"%b\r\n%b" % (before, after))
    return rest, replace(info, index=int(index))


@lru_cache(maxsize=256)
def _parse_lines(head: bytes) -> tuple[bytes, ResponseInfo]:
    rest, fields = [], {}
    for line in head.splitlines():
        name, _, value = line.partition(b": ")
        if name not in _FIELDS:
            rest.append(line + b"\r\n")
            continue
        field, parse = _FIELDS[name]
        try:
            fields[field] = parse(value)
        except (ValueError, msgspec.MsgspecError, RecursionError) as error:
            raise DecodeError(f"unreadable header {name.decode()} in the response of a server") from error
    return b"".join(rest), ResponseInfo(**fields) if fields else NO_INFO
