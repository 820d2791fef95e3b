"""How a stream that cannot begin for now is refused. docs/reference/http/stream.md, "When a stream ends".

A standard SSE client closes for good on any status but 200, so it gets 200 and the event ``end``.
"""

from __future__ import annotations

from pyconsul.api.stream import events
from pyconsul.net.http.response import Answer, Deferred, Response

WANTS_STATUS = b"pyconsul"
"""The ``User-Agent`` of our own clients. Released ones take a 200 for a success, and would never give up."""


def for_client(headers: dict[bytes, bytes], response: Response) -> Response:
    """The response to a request for a stream with these headers, as its client needs it."""
    if not events.is_temporary(response.status) or headers.get(b"user-agent") == WANTS_STATUS:
        return response
    last_id = headers.get(b"last-event-id", b"")
    kept = b"id: %b\n" % last_id if last_id.isdigit() else b""  # by the standard, each response begins without an ID
    return Response(200, kept + events.end(response, events.RETRY_MS), events.HEAD)


def for_client_later(headers: dict[bytes, bytes], answer: Answer) -> Answer:
    """``for_client`` for a response that may not be ready yet."""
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
