"""Reports a temporary failure to start a stream in a way that makes SSE clients retry.

A standard SSE client gives up for good on any status but 200, so it gets a 200 with an ``end`` event instead. See
docs/reference/http/stream.md, "When a stream ends".
"""

from pyconsul.api.stream import events
from pyconsul.net.http.response import Answer, Deferred, Response

WANTS_STATUS = b"pyconsul"
"""The ``User-Agent`` of pyconsul's own clients, which get the real error status.

They treat a 200 as a success, and would otherwise retry forever.
"""


def for_client(headers: dict[bytes, bytes], response: Response) -> Response:
    """Converts a temporary error response to a 200 with an ``end`` event, so that a standard SSE client retries.

    Other responses, and all responses to pyconsul's own clients, are returned unchanged.
    """
    if not events.is_temporary(response.status) or headers.get(b"user-agent") == WANTS_STATUS:
        return response
    last_id = headers.get(b"last-event-id", b"")
    # Repeat the client's last event ID, because by the SSE standard each response begins without one.
    kept = b"id: %b\n" % last_id if last_id.isdigit() else b""
    return Response(200, kept + events.end(response, events.RETRY_MS), events.HEAD)


def for_client_later(headers: dict[bytes, bytes], answer: Answer) -> Answer:
    """Applies ``for_client``, which turns temporary errors into SSE events, to a response that may be deferred."""
    if isinstance(answer, Response):
        return for_client(headers, answer)
    adapted = _Adapted(headers)
    adapted.follow(answer)
    return adapted


class _Adapted(Deferred):
    __slots__ = ("_headers",)

    def __init__(self, headers: dict[bytes, bytes]) -> None:
        super().__init__()
        self._headers = headers

    def resolve(self, response: Response) -> None:
        super().resolve(for_client(self._headers, response))
