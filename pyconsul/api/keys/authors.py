"""Who changes keys, as the history tells it."""

from __future__ import annotations

import msgspec

from pyconsul.api.call import Call
from pyconsul.model.history import Author

BY_KEY, BY_TXN, BY_SESSION, BY_UNDO = "kv", "txn", "session", "undo"
"""The ways to change a key."""

KNOWN_MAX = 1024
"""So many clients are remembered: most write again."""

_encode = msgspec.msgpack.Encoder().encode


def author(call: Call, way: str) -> bytes:
    """An ``Author`` in msgpack."""
    known = call.api.authors
    who = call.access, call.peer, way
    found = known.get(who)
    if found is None:
        if len(known) >= KNOWN_MAX:
            known.clear()
        found = known[who] = _encode(Author(call.access.accessor_id, call.access.name[:200], call.peer, way))
    return found
