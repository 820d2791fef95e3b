"""Parses the query parameters that all reads share, such as the consistency mode and those of blocking queries.

See docs/reference/http/conventions.md, "Parameters of reads".
"""

from collections.abc import Hashable

import msgspec

from pyconsul.api.cache.cached import FILLS_CACHE, parse_cache_control
from pyconsul.api.call import Call
from pyconsul.api.query import DEFAULT_OPTIONS, Query, ReadOptions
from pyconsul.codec import numbers
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.quote import quote
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.server.backend import ReadMode

TENANTS = (
    ("ns", "X-Consul-Namespace", b"x-consul-namespace", "Namespaces"),
    ("partition", "X-Consul-Partition", b"x-consul-partition", "Partitions"),
)
"""Consul Enterprise's tenancy features, each as query parameter, header, lowercase header and feature name."""
TENANT_NAMES = frozenset(parameter for parameter, *_ in TENANTS)
TENANT_HEADERS = frozenset(lower_header for _, _, lower_header, _ in TENANTS)
CACHE_CONTROL = b"cache-control"
VALIDATED_HEADERS = TENANT_HEADERS | {CACHE_CONTROL}
"""The request headers that this module checks. ``Endpoint.dispatch`` may skip the checks for a call without them."""
STALE_AND_CONSISTENT = "Cannot specify ?stale with ?consistent, conflicting semantics."
CACHED_AND_CONSISTENT = "Cannot specify ?cached with ?consistent, conflicting semantics."


def read_options(call: Call) -> ReadOptions:
    """Parses consistency mode, ``index`` and ``wait``. Raises CallerError for the first error found."""
    query = call.query
    cache_control = call.headers.get(CACHE_CONTROL)
    if cache_control is None:
        if query.options is not None:
            return query.options
        if not query:
            return DEFAULT_OPTIONS
    mode = consistency(call)
    if cache_control is not None:
        parse_cache_control(to_text(cache_control))
    index, wait_ns = blocking_options(query)
    options = ReadOptions(mode, index, wait_ns)
    if cache_control is None and not query.cached and "max_stale" not in query:
        query.options = options
    return options


def consistency(call: Call) -> ReadMode:
    """Returns the consistency mode chosen by ``?stale``, ``?consistent`` or ``?max_stale``.

    Raises CallerError for invalid or conflicting parameters.
    """
    query = call.query
    stale, consistent = "stale" in query, "consistent" in query
    max_stale = query.get("max_stale")
    try:
        max_stale_ns = parse_duration(max_stale) if max_stale else 0
    except DecodeError as error:
        raise CallerError(f"Invalid max_stale value {quote(max_stale)}") from error
    stale = stale or max_stale_ns > 0
    if stale and consistent:
        raise CallerError(STALE_AND_CONSISTENT)
    if consistent and call.caller.settings.use_cache and query.cached:
        raise CallerError(CACHED_AND_CONSISTENT)
    if stale and not (max_stale_ns > 0 and _is_too_stale(call, max_stale_ns)):
        return ReadMode.STALE
    return ReadMode.CONSISTENT if consistent else ReadMode.DEFAULT


def _is_too_stale(call: Call, max_stale_ns: int) -> bool:
    """Returns whether this server's last contact with the leader is too old for ``?max_stale``.

    If so, the read uses the default consistency mode. As in Consul, reads of keys and sessions have no such bound.
    """
    api = call.api
    if not call.access_rules.bounds_staleness or call.datacenter not in ("", api.backend.datacenter):
        return False
    meta = api.consensus.read_now(ReadMode.STALE)
    return meta is None or meta.last_contact_ms * 1_000_000 > max_stale_ns


def blocking_options(query: Query) -> tuple[int, int]:
    """Parses ``?index`` and ``?wait``, and returns the index and the wait time in nanoseconds.

    Raises CallerError for an invalid value. If both are invalid, the error is about ``wait``.
    """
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
    """Rejects a call that names any namespace or partition, which only Consul Enterprise has, with CallerError."""
    headers, query = call.headers, call.query
    if TENANT_NAMES.isdisjoint(query.names) and TENANT_HEADERS.isdisjoint(headers):
        return
    for parameter, header, lower_header, name in TENANTS:
        if headers.get(lower_header):
            raise CallerError(f'Invalid header: "{header}" - {name} are a Consul Enterprise feature')
        if query.raw(parameter):
            raise CallerError(f'Invalid query parameter: "{parameter}" - {name} are a Consul Enterprise feature')


def agent_cache_key(call: Call) -> Hashable:
    """Returns the key by which a server recognizes a repeated ``?cached`` request.

    The key ignores ``?passing``. It includes the caller's node, so client agents do not share cache entries.
    """
    selectors = frozenset(pair for pair in call.query.selectors if pair[0] != b"passing")
    return call.caller.node, call.access_rules, call.argument, selectors


def set_cached_mode(call: Call, *, hit: bool) -> None:
    """Sets the consistency mode of a ``?cached`` read, or of a read that fills another agent's cache.

    A cache hit is a stale read. By default, a miss sees all earlier writes; without a leader, it is a stale read too.
    """
    is_stale = hit or not call.api.consensus.leader_address()
    mode = ReadMode.STALE if is_stale else ReadMode.DEFAULT if FILLS_CACHE in call.headers else call.options.mode
    call.options = msgspec.structs.replace(call.options, mode=mode)
