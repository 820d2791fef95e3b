"""The types that HTTP handlers return: a complete ``Response``, a ``StreamedResponse``, or a ``Deferred`` one."""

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
    """A complete HTTP response.

    ``head`` holds the header lines that ``info`` has no field for, each ending in CR LF. ``is_json`` allows the body to
    be pretty-printed. ``error`` is the class of the exception that the response reports, if any.
    """

    status: int = 200
    body: bytes = b""
    head: bytes = b""
    is_json: bool = False
    info: ResponseInfo = NO_INFO
    error: type[PyconsulError] | None = None

    def render_head(self) -> bytes:
        """Returns the header lines of both ``head`` and ``info``, for sending to a client or another agent."""
        return self.head + self.info.render()

    def __repr__(self) -> str:
        return f"Response({self.status}, {self.body[:80]!r}, {self.render_head()!r})"


class Deferred:
    """A promise of an HTTP response. It is cheaper than a task or a future, and supports only one callback.

    ``stop`` is called on cancellation, when nobody needs the response any more.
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
        """Arranges for ``cancel`` to be forwarded to ``work``, which delivers the response by itself.

        Unlike ``follow``, this registers no callback with ``work``, and so creates no reference cycle.
        """
        self._followed = work

    def then(self, done: Callable[[Response], None]) -> None:
        """Calls ``done`` with the response: now if it is ready, else later."""
        response, self._resolved_with = self._resolved_with, None
        if response is not None:
            done(response)
        else:
            self._done = done

    def cancel(self) -> None:
        """Cancels the work on the response and drops the callback, because the client has gone away."""
        if self._followed is not None:
            self._followed.cancel()
        self._done = None
        if self._stop is not None:
            self._stop()

    @property
    def waits_for_news(self) -> bool:
        """Whether this is the response to a blocking query, which is abandoned when the client half-closes."""
        return self._followed is not None and self._followed.waits_for_news

    @property
    def is_awaited(self) -> bool:
        """Whether a callback registered with ``then`` is still waiting for the response."""
        return self._done is not None

    @property
    def is_unstarted(self) -> bool:
        """Whether the request has certainly had no effect yet, so that it can safely be restarted."""
        return False

    def hurry(self) -> None:
        """Makes a blocking query return immediately, as if its wait time had run out. Used when the server stops."""
        self._hurried = True
        if self._followed is not None:
            self._followed.hurry()


class StreamedResponse(Response, eq=False, kw_only=True):
    """A response whose body is produced as fast as the client reads it.

    ``pieces`` yields the body, and may yield b"" to let the event loop run. With ``is_json``, the pieces are either
    JSON lists, which are joined into one, or a single JSON value. ``size`` is the length of the whole body, or None if
    unknown. ``hurry`` is set only for an endless body, and is called to end it when the server stops.
    ``held_bytes`` returns how much ``pieces`` has encoded for this response alone and not yet yielded.
    ``last_words`` returns what to send after the pieces so far, if the body is cut off because its token has changed.
    """

    pieces: AsyncGenerator[bytes]
    size: int | None = None
    hurry: Callable[[], None] | None = None
    held_bytes: Callable[[], int] | None = None
    last_words: Callable[[], bytes] = bytes


Answer = Union[Response, Deferred]  # noqa: UP007


def json_response(value: object, status: int = 200, head: bytes = b"", info: ResponseInfo = NO_INFO) -> Response:
    """Returns a response whose body is ``value`` serialized as JSON."""
    return Response(status, json.encode(value), JSON_HEAD + head, True, info)


def json_bytes(body: bytes, head: bytes = b"", info: ResponseInfo = NO_INFO) -> Response:
    """Returns a 200 response whose body is already serialized JSON."""
    return Response(200, body, JSON_HEAD + head, True, info)


def text_response(status: int, text: str, head: bytes = b"", info: ResponseInfo = NO_INFO) -> Response:
    """Returns a plain-text response. If ``text`` is empty, the response has no Content-Type."""
    if not text:
        return Response(status, b"", head, info=info)
    return Response(status, text.encode("utf-8", "replace"), TEXT_HEAD + head, info=info)


EMPTY = Response(200)
TRUE, FALSE = json_bytes(b"true"), json_bytes(b"false")
