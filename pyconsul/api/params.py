"""The parameters that all reads share.

HTTP reference, "Parameters of reads".
"""

from __future__ import annotations

import math
import re
from collections.abc import Hashable

from pyconsul.api.call import Call
from pyconsul.api.query import DEFAULT_OPTIONS, Query, ReadOptions
from pyconsul.codec import numbers
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.quote import quote
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.server.backend import ReadMode

_is_integer = re.compile(r"[+-]?[0-9]+").fullmatch

TENANTS = (
    ("ns", "X-Consul-Namespace", b"x-consul-namespace", "Namespaces"),
    ("partition", "X-Consul-Partition", b"x-consul-partition", "Partitions"),
)
"""Consul Enterprise's tenancy: query parameter, header, header in lower case, name of the feature."""
TENANT_NAMES = frozenset(parameter for parameter, *_ in TENANTS)
TENANT_HEADERS = frozenset(lower_header for _, _, lower_header, _ in TENANTS)
STALE_AND_CONSISTENT = "Cannot specify ?stale with ?consistent, conflicting semantics."
CACHED_AND_CONSISTENT = "Cannot specify ?cached with ?consistent, conflicting semantics."


def read_options(call: Call) -> ReadOptions:
    """Parses consistency mode, ``index`` and ``wait``. Raises CallerError for the first error found."""
    query = call.query
    cache_control = call.headers.get(b"cache-control")
    if cache_control is None:
        if query.options is not None:
            return query.options
        if not query:
            return DEFAULT_OPTIONS
    mode = consistency(call)
    if cache_control is not None:
        parse_max_age(to_text(cache_control))
    index, wait_ns = blocking_options(query)
    options = ReadOptions(mode, index, wait_ns)
    if cache_control is None and "cached" not in query:
        query.options = options
    return options


def consistency(call: Call) -> ReadMode:
    """The consistency mode chosen by ``stale``, ``consistent`` or ``max_stale``. Raises CallerError."""
    query = call.query
    stale, consistent = "stale" in query, "consistent" in query
    max_stale = query.get("max_stale")
    if max_stale:
        try:
            stale = parse_duration(max_stale) > 0 or stale
        except DecodeError as error:
            raise CallerError(f"Invalid max_stale value {quote(max_stale)}") from error
    if stale and consistent:
        raise CallerError(STALE_AND_CONSISTENT)
    if consistent and call.api.config.http.use_cache and "cached" in query:
        raise CallerError(CACHED_AND_CONSISTENT)
    if stale:
        return ReadMode.STALE
    return ReadMode.CONSISTENT if consistent else ReadMode.DEFAULT


def blocking_options(query: Query) -> tuple[int, int]:
    """Parses ``index`` and ``wait`` (in ns). Raises CallerError; errors in ``wait`` come first."""
    wait_ns, index = parse_wait(query), query.get("index")
    try:
        return (numbers.parse_uint(index) if index else 0), wait_ns
    except DecodeError as error:
        raise CallerError("Invalid index") from error


def parse_wait(query: Query) -> int:
    """Parses ``wait``, in nanoseconds. Returns 0 if it is missing. Raises CallerError."""
    wait = query.get("wait")
    try:
        return parse_duration(wait) if wait else 0
    except DecodeError as error:
        raise CallerError("Invalid wait time") from error


def reject_tenancy(call: Call) -> None:
    """Raises CallerError when a namespace or a partition is named at all."""
    headers, query = call.headers, call.query
    if TENANT_NAMES.isdisjoint(query.names) and TENANT_HEADERS.isdisjoint(headers):
        return
    for parameter, header, lower_header, name in TENANTS:
        if headers.get(lower_header):
            raise CallerError(f'Invalid header: "{header}" - {name} are a Consul Enterprise feature')
        if query.raw(parameter):
            raise CallerError(f'Invalid query parameter: "{parameter}" - {name} are a Consul Enterprise feature')


def parse_max_age(cache_control: str) -> float:
    """The oldest acceptable cached response, in seconds; 0: revalidate. Raises CallerError for a bad number."""
    allowed = math.inf
    for directive in cache_control.lower().split(","):
        name, has_value, number = directive.strip().partition("=")
        if has_value and name in ("max-age", "stale-if-error") and not _is_integer(number):
            raise CallerError("Invalid Cache-Control header.")
        if name == "must-revalidate":
            allowed = 0
        elif has_value and name == "max-age":
            allowed = min(allowed, float(number))
    return allowed


def agent_cache_key(call: Call) -> Hashable:
    """The cache key for ``?cached``. It ignores ``passing``. Client agents do not share entries."""
    selectors = frozenset(pair for pair in call.query.selectors if pair[0] != b"passing")
    return call.api.backend.node_name, call.access_rules, call.argument, selectors
