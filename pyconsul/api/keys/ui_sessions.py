"""``/v1/internal/ui/sessions``: sessions with their keys and remaining TTL, for the web UI (docs/design/ui.md).

Consul has no such endpoint.
"""

from collections.abc import Sequence
from typing import Any

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.call import Call
from pyconsul.api.chunked_json import chunked_response, encode_rows
from pyconsul.api.endpoint import Route, UiRead
from pyconsul.api.guards import filtered
from pyconsul.api.keys.sessions import serialize_session
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.api.state_query import read_info
from pyconsul.codec.fields import as_dict
from pyconsul.codec.utf8 import to_text
from pyconsul.model.session import Session
from pyconsul.net.http.response import Response
from pyconsul.server.backend import ReadMode
from pyconsul.system.time_slices import in_batches

HELD_KEYS_MAX = 100
"""The most locked keys that are listed for one session. The web UI shows no more than that."""


async def sessions(call: Call) -> Response:
    """Lists the sessions with their locked keys and remaining TTL, as a stale, non-blocking read.

    ``ExpiresInMs`` is null for sessions without a TTL, and while there is no leader.
    """
    times = await call.api.consensus.session_times()
    meta = await call.read(ReadMode.STALE)
    store, acl_filter = call.api.consensus.store, AclFilter(call.access)
    found: list[Any] = []

    def serialize(session: Session) -> dict[str, Any]:
        fields = as_dict(serialize_session(session))
        held = acl_filter.only(store.sessions.keys_of(session.id, HELD_KEYS_MAX), "key:read", bytes)
        fields["HeldKeys"] = [to_text(key) for key in held]
        left_seconds = times.get(session.id)
        fields["ExpiresInMs"] = None if left_seconds is None else int(left_seconds * 1000)
        return fields

    def find(some: Sequence[Session]) -> None:
        found.extend(map(serialize, acl_filter.only(some, "session:read", lambda session: session.node)))

    for _ in in_batches(store.sessions.list(), find):
        await call.caller.time_slices.next()
    return chunked_response(encode_rows(found, dict), acl_filter.report(read_info(store.sessions.index, meta)))


ROUTES = (
    Route(
        "/v1/internal/ui/sessions",
        GET=UiRead(
            sessions,
            "Lists all sessions with held keys and remaining time, for the web UI",
            "session:read",
            response_schema=list_of(ANY_OBJECT),
            guard=filtered,
        ),
    ),
)
