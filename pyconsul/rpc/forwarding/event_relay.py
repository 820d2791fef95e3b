"""Relays ``/v1/stream`` from a server, so that its reader learns of an outage as it would at the server itself."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing

from pyconsul.api.errors import error_response
from pyconsul.api.stream import events
from pyconsul.api.stream.outages import WANTS_STATUS, for_client
from pyconsul.errors import RetryError
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response, StreamedResponse, text_response

ONLY_OLDER_SERVERS = "The servers that are alive have no /v1/stream: it needs one of pyconsul 0.3.0 or later"


def asks_for_events(request: Request) -> bool:
    return getattr(request.subject, "media_type", "") == events.MEDIA_TYPE


class EventRelay:
    """For one request. ``headers`` go to the server: they ask for the status, which shows a sick server."""

    __slots__ = ("_given", "headers")

    def __init__(self, request: Request) -> None:
        self._given = request.headers
        self.headers = {**request.headers, b"user-agent": WANTS_STATUS}

    def relayed(self, response: Response) -> Response:
        if isinstance(response, StreamedResponse):
            response.pieces = _with_end(response.pieces)
            return response
        # A standard client that resumes would close for good. Our own know whether they were connected before.
        if (
            response.status == 404
            and b"last-event-id" in self._given
            and self._given.get(b"user-agent") != WANTS_STATUS
        ):
            response = text_response(503, ONLY_OLDER_SERVERS)
        return for_client(self._given, response)


async def _with_end(body: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    """Adds ``end`` if the server is lost between two events. Within one, only a broken connection discards it."""
    tail = events.BOUNDARY
    async with aclosing(body):
        try:
            async for piece in body:
                tail = (tail + piece[-2:])[-2:]
                yield piece
                del piece  # an idle stream must not hold its last event
        except RetryError as error:
            if tail != events.BOUNDARY:
                raise
            yield events.end(error_response(error))
