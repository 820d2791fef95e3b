"""The audit header of a KV write: who made it, for the key history."""

from __future__ import annotations

import msgspec

from pyconsul.api.call import Call
from pyconsul.model.history import Author

BY_KEY, BY_TXN, BY_SESSION, BY_UNDO = "kv", "txn", "session", "undo"
"""The endpoints through which a key can change."""

CACHE_SIZE = 1024
"""Size of the cache of encoded headers: most clients write again."""

_encode = msgspec.msgpack.Encoder().encode


def audit_header(call: Call, via: str) -> bytes:
    """The encoded audit header of a call, in MessagePack."""
    cache = call.api.audit_headers
    key = call.access, call.peer, via
    found = cache.get(key)
    if found is None:
        if len(cache) >= CACHE_SIZE:
            cache.clear()
        found = cache[key] = _encode(Author(call.access.accessor_id, call.access.name[:200], call.peer, via))
    return found
