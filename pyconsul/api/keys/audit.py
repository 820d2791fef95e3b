"""Builds the audit header of a KV write, which tells the key history who made the write."""

import msgspec

from pyconsul.api.call import Call
from pyconsul.model.history import Author

CACHE_SIZE = 1024
"""The maximum number of cached audit headers. Encoded headers are cached because most clients write repeatedly."""

_encode = msgspec.msgpack.Encoder().encode


def audit_header(call: Call, via: str) -> bytes:
    """Returns who makes this write (token, client address and the endpoint ``via``), encoded in MessagePack."""
    cache = call.api.audit_headers
    key = call.access, call.peer, via
    found = cache.get(key)
    if found is None:
        if len(cache) >= CACHE_SIZE:
            cache.clear()
        found = cache[key] = _encode(Author(call.access.accessor_id, call.access.name[:200], call.peer, via))
    return found
