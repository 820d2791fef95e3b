"""What an application returns: a Response, at once or through a Deferred."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from typing import Union

import msgspec

from pyconsul.codec import json
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo

JSON_HEAD = b"Content-Type: application/json\r\n"
TEXT_HEAD = b"Content-Type: text/plain; charset=utf-8\r\n"
HTML_HEAD = b"Content-Type: text/html; charset=utf-8\r\n"
EVENT_STREAM_HEAD = b"Content-Type: text/event-stream\r\n"
RAW_HEAD = b"Content-Type: text/plain\r\nX-Content-Type-Options: nosniff\r\nContent-Security-Policy: sandbox\r\n"


class Response(msgspec.Struct, eq=False):
    """A complete response.

    ``head``: the header lines that ``info`` has no field for, each ending in CR LF. ``is_json``: it may be
    pretty-printed. ``error``: the kind of the error that it reports, if that was an exception.
    """

    status: int = 200
    body: bytes = b""
    head: bytes = b""
    is_json: bool = False
    info: ResponseInfo = NO_INFO
    error: type[PyconsulError] | None = None

    def render_head(self) -> bytes:
        """All header lines, to write them to a client or send them to another agent."""
        return self.head + self.info.render()

    def __repr__(self) -> str:
        return f"Response({self.status}, {self.body[:80]!r}, {self.render_head()!r})"


class Deferred:
    """A response that comes later. Lighter than a task or future, and with a single reader.

    ``stop``: called when nobody needs the response any more.
    """

    __slots__ = ("_done", "_followed", "_hurried", "_resolved_with", "_stop")

    def __init__(self, stop: Callable[[], object] | None = None) -> None:
        self._resolved_with: Response | None = None
        self._done: Callable[[Response], None] | None = None
        self._followed: Deferred | None = None
        self._hurried = False
        self._stop = stop

    def resolve(self, response: Response) -> None:
        """Sets the response."""
        done, self._done = self._done, None
        if done is not None:
            done(response)
        else:
            self._resolved_with = response

    def follow(self, response: Response | Deferred) -> None:
        """Resolves with the result of another response, and forwards ``cancel`` and ``hurry`` to it."""
        if isinstance(response, Response):
            self.resolve(response)
        else:
            self._followed = response
            response.then(self.resolve)
            if self._hurried:
                response.hurry()

    def hand_over(self, work: Deferred) -> None:
        """Forwards ``cancel`` to work that replies by itself. ``follow`` would wait for it, in a reference cycle."""
        self._followed = work

    def then(self, done: Callable[[Response], None]) -> None:
        """Calls ``done`` with the response: now if it is ready, else later."""
        response, self._resolved_with = self._resolved_with, None
        if response is not None:
            done(response)
        else:
            self._done = done

    def cancel(self) -> None:
        """The client is gone; the response is not needed any more."""
        if self._followed is not None:
            self._followed.cancel()
        self._done = None
        if self._stop is not None:
            self._stop()

    @property
    def waits_for_news(self) -> bool:
        """Whether it is a blocking query, which is abandoned when its client half-closes."""
        return self._followed is not None and self._followed.waits_for_news

    @property
    def is_awaited(self) -> bool:
        """Whether its reader still waits for the response."""
        return self._done is not None

    @property
    def is_unstarted(self) -> bool:
        """Whether it is certain that nothing was done for the request yet, so that it may be begun again."""
        return False

    def hurry(self) -> None:
        """The server is stopping: blocking queries return now, as if their wait time had run out."""
        self._hurried = True
        if self._followed is not None:
            self._followed.hurry()


class StreamedResponse(Response, eq=False, kw_only=True):
    """A response whose body is produced as fast as the client reads it.

    ``size``: of the whole body, None if unknown. ``is_json``: the pieces are JSON lists, which are joined into one, or
    a single value. b"" stands for a step without output.
    ``hurry``: ends an endless body when the server stops; None for all others.
    """

    pieces: AsyncGenerator[bytes, None]
    size: int | None = None
    hurry: Callable[[], None] | None = None


Answer = Union[Response, Deferred]  # noqa: UP007


def json_response(value: object, status: int = 200, head: bytes = b"", info: ResponseInfo = NO_INFO) -> Response:
    """Encodes dicts and lists as JSON."""
    return Response(status, json.encode(value), JSON_HEAD + head, True, info)


def json_bytes(body: bytes, head: bytes = b"", info: ResponseInfo = NO_INFO) -> Response:
    """A response with a body that is JSON already."""
    return Response(200, body, JSON_HEAD + head, True, info)


def text_response(status: int, text: str, head: bytes = b"", info: ResponseInfo = NO_INFO) -> Response:
    """A plain-text response. Without text there is no Content-Type either."""
    if not text:
        return Response(status, b"", head, info=info)
    return Response(status, text.encode("utf-8", "replace"), TEXT_HEAD + head, info=info)


EMPTY = Response(200)
TRUE, FALSE = json_bytes(b"true"), json_bytes(b"false")
